// Appends under conditions and to several topics; reads of one partition or key.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';

import { Carnax, type ReadRecord } from '../src/index.js';
import { partitionOf } from '../src/partitioner.js';
import { type Server, startServer } from './server.js';

let server: Server;
let carnax: Carnax;
before(async () => {
  server = await startServer();
  carnax = new Carnax({ endpoint: server.endpoint });
});
after(() => server.stop());

async function values<T>(records: AsyncIterable<ReadRecord<T>>): Promise<(T | null)[]> {
  const all = [];
  for await (const { value } of records) all.push(value);
  return all;
}

test('of two appends that expect the same offset one succeeds, also if responses are lost', async () => {
  const seen = new Set<unknown>();
  const lossy = new Carnax({
    endpoint: server.endpoint,
    fetch: async (input, init) => {
      const response = await fetch(input, init);
      if (seen.has(init?.body)) return response;
      seen.add(init?.body);
      await response.text();
      throw new TypeError('connection reset');
    },
  });
  const ledger = carnax.topic<number>('ledger');
  await ledger.create();
  const conditions = [{ partition: 0, nextOffset: 0 }];
  const outcomes = await Promise.allSettled(
    [0, 1].map(value => lossy.topic('ledger').append({ value }, { conditions })),
  );
  assert.deepEqual(outcomes.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  assert.deepEqual(await values(ledger.read()), [outcomes.findIndex(({ status }) => status === 'fulfilled')]);
  await assert.rejects(ledger.append({ value: 2 }, { conditions }), { code: 'condition_failed', sideEffects: 'none' });
  await assert.rejects(ledger.append({ value: 2 }, { conditions: [{ partition: 0, nextOffset: NaN }] }), TypeError);
  await assert.rejects(ledger.append({ value: 2 }, { conditions: [{ partition: 0 }] }), { code: 'invalid_value' });
});

test('records for several topics are stored together, unless their writer is fenced', async () => {
  const [orders, totals] = [carnax.topic('orders'), carnax.topic('totals')];
  await Promise.all([orders.create(), totals.create()]);
  const bytes = new Uint8Array([255]);
  const append = (fencingToken: string) =>
    carnax.append(
      [
        { topic: 'orders', key: '1041', value: { item: 'hat' } },
        { topic: 'totals', value: bytes },
      ],
      { conditions: [{ topic: 'totals', partition: 0, fencingToken }], idempotencyKey: fencingToken },
    );
  assert.deepEqual(await totals.setFencingToken(0, 'new'), { nextOffset: 0 });
  await assert.rejects(append('old'), { code: 'condition_failed' });
  const { results, duplicate } = await append('new');
  assert.deepEqual(results.map(({ topic, baseOffset, count }) => `${topic} ${baseOffset} ${count}`).sort(), [
    'orders 0 1',
    'totals 0 1',
  ]);
  assert.deepEqual([duplicate, await append('new')], [false, { results, duplicate: true }]);
  assert.deepEqual([await values(orders.read()), await values(totals.read())], [[{ item: 'hat' }], [bytes]]);
  assert.deepEqual(await totals.setFencingToken(0, null), { nextOffset: 1 });
});

test('one partition is read from an offset', async () => {
  const topic = carnax.topic<number>('offsets');
  await topic.create({ partitions: 2 });
  await topic.append([0, 1, 2, 3, 4, 5].map(value => ({ value, partition: value % 2 })));
  assert.deepEqual(await values(topic.read({ partition: 0 })), [0, 2, 4]);
  assert.deepEqual(await values(topic.read({ partition: 1, from: { offset: 1 } })), [3, 5]);
  assert.deepEqual(await values(topic.read({ partition: 1, from: { offset: 3 } })), []);
  const cursor = (await topic.read({ partition: 1 }).next()).value?.cursor;
  assert.deepEqual(await values(topic.read({ partition: 1, from: { cursor } })), [3, 5]);
  await assert.rejects(values(topic.read({ partition: 1, from: { offset: 4 } })), {
    code: 'offset_above_high_watermark',
  });
  await assert.rejects(values(topic.read({ partition: 2 })), { code: 'partition_not_found' });
  await assert.rejects(values(topic.read({ from: { offset: 1 } })), TypeError);
});

test('one key is read and followed, until it moves to another partition', async () => {
  const key = ['a ü', 'b ü', 'c ü', 'd ü'].find(name => partitionOf(name, 1) !== partitionOf(name, 3)) ?? '';
  const topic = carnax.topic<number>('keys');
  await topic.create();
  await topic.append([key, 'other', key, 'other'].map((name, value) => ({ key: name, value })));
  assert.deepEqual(await values(topic.read({ key })), [0, 2]);
  const bytes = carnax.topic('keys', { as: 'bytes' }).read({ key, from: { offset: 1 } });
  assert.deepEqual(await values(bytes), [new TextEncoder().encode('2')]);
  const follower = topic.read({ key, from: { offset: 3 }, follow: true });
  const next = follower.next();
  await topic.append({ key, value: 4 });
  const { value, cursor } = (await next).value ?? {};
  await follower.return();
  assert.equal(value, 4);

  const headers = { 'content-type': 'application/json' };
  await fetch(`${server.endpoint}/v1/topics/keys`, { method: 'PATCH', headers, body: '{"partitions":3}' });
  await topic.append({ key, value: 5 });
  await assert.rejects(values(topic.read({ key, from: { cursor } })), { code: 'stale_routing' });
  await assert.rejects(values(topic.read({ key })), { code: 'conflict', reason: 'key_elsewhere' });
  assert.deepEqual(await values(topic.read({ key, partition: partitionOf(key, 3) })), [5]);
  assert.deepEqual(await values(topic.read({ key, partition: 0 })), [0, 2, 4]);
});

test('a follower from the end fails only for a later record in another partition', async t => {
  const topic = carnax.topic<number>('late-elsewhere');
  await topic.create({ partitions: 2 });
  const stray = { key: 'k', value: 0, partition: 1 - partitionOf('k', 2) };
  await topic.append(stray);
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });

  // Each poll finds a record, and a minute passes.
  const polled = new Carnax({
    endpoint: server.endpoint,
    fetch: async (input, init) => {
      if ((input as string).includes('?key=')) {
        await topic.append({ key: 'k', value: 1 });
        t.mock.timers.tick(61_000);
      }
      return fetch(input, init);
    },
  });
  const follower = polled.topic('late-elsewhere').read({ key: 'k', from: 'latest', follow: true });
  for (let count = 0; count < 2; count++) assert.equal((await follower.next()).value?.value, 1);
  await topic.append(stray);
  await assert.rejects(follower.next(), { code: 'conflict', reason: 'key_elsewhere' });
});

test('a key in another partition is not reported as missing', async t => {
  const topic = carnax.topic<number>('elsewhere');
  await topic.create({ partitions: 2 });
  const partition = 1 - partitionOf('k', 2);
  await topic.append({ key: 'k', value: 1, partition });
  for (const from of ['earliest', { offset: 0 }, { time: 1_500_000_000_000 }] as const) {
    await assert.rejects(values(topic.read({ key: 'k', from })), { code: 'conflict' });
  }
  assert.deepEqual(await values(topic.read({ key: 'k', partition })), [1]);
  const warn = t.mock.method(console, 'warn', () => undefined);
  assert.deepEqual(await values(topic.read({ key: 'absent' })), []);
  assert.equal(warn.mock.callCount(), 0);

  // Large records of other keys cause no search.
  const filler = { value: randomBytes(600_000).toString('base64'), partition: 1 - partitionOf('absent', 2) };
  for (let count = 0; count < 20; count++) await carnax.topic<string>('elsewhere').append(filler);
  assert.deepEqual(await values(topic.read({ key: 'absent' })), []);
  assert.equal(warn.mock.callCount(), 0);

  const older = new Carnax({
    endpoint: server.endpoint,
    fetch: async (input, init) => {
      const response = await fetch(input, init);
      const body = {
        ...((await response.json()) as object),
        warning: 'not searched completely',
        other_partitions: undefined,
      };
      return Response.json(body, { headers: { 'carnax-request-id': '1' } });
    },
  });
  assert.deepEqual(await values(older.topic('elsewhere').read({ key: 'absent' })), []);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /not searched completely/);
  await assert.rejects(older.topic('elsewhere').key('absent').latest(), /older than this client/);
});
