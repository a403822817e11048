import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { runInNewContext } from 'node:vm';

import { Carnax, CarnaxError, type ReadRecord } from '../src/index.js';
import { type Server, startServer } from './server.js';

let server: Server;
let carnax: Carnax;
before(async () => {
  server = await startServer();
  carnax = new Carnax({ endpoint: server.endpoint });
});
after(() => server.stop());

async function values<T>(records: AsyncIterable<ReadRecord<T>>): Promise<(T | null)[]> {
  const all: (T | null)[] = [];
  for await (const { value } of records) all.push(value);
  return all;
}

test('a record keeps its key, value, headers and timestamp', async () => {
  const topic = carnax.topic<{ item: string }>('fields');
  await topic.create();
  await topic.create();
  const timestamp = new Date(Date.now() - 60_000); // retention deletes old records
  const stored = await topic.append({
    key: 'ä',
    value: { item: 'hat' },
    headers: [
      ['a', 'b'],
      ['a', null],
    ],
    timestamp,
  });
  assert.equal(stored.duplicate, false);
  assert.deepEqual({ ...stored.results[0], appendTime: 0 }, { partition: 0, baseOffset: 0, count: 1, appendTime: 0 });
  await topic.append([{ key: 'ä', value: null }]);
  const records: unknown[] = [];
  for await (const { cursor, ...record } of topic.read()) records.push({ ...record, cursor: typeof cursor });
  assert.deepEqual(records[0], {
    partition: 0,
    offset: 0,
    timestamp: timestamp.getTime(),
    key: 'ä',
    value: { item: 'hat' },
    headers: [
      ['a', 'b'],
      ['a', null],
    ],
    cursor: 'string',
  });
  assert.equal(records.length, 2);
});

test('a topic of bytes keeps any value', async () => {
  const topic = carnax.topic('bytes', { as: 'bytes' });
  await topic.create();
  const bytes = Uint8Array.from({ length: 20_000 }, (_, index) => index);
  await topic.append([
    { key: 'ä', value: bytes, headers: [['ö', 'ü']] },
    { value: new TextEncoder().encode('{ "a": 1 }') },
    { value: null },
  ]);
  await assert.rejects(topic.append({ value: 'text' as unknown as Uint8Array }), TypeError);
  const records = [];
  for await (const { key, value, headers } of topic.read()) records.push({ key, value, headers });
  assert.deepEqual(records, [
    { key: 'ä', value: bytes, headers: [['ö', 'ü']] },
    { key: null, value: new TextEncoder().encode('{ "a": 1 }'), headers: [] },
    { key: null, value: null, headers: [] },
  ]);
});

test('an event is stored once in each topic', async () => {
  const topics = ['orders', 'invoices'].map(name => carnax.topic<number>(name));
  for (const topic of topics) {
    await topic.create({ partitions: 2 });
    const first = await topic.append({ key: 'a', value: 1 }, { idempotencyKey: 'event ü' });
    const second = await topic.append({ key: 'a', value: 1 }, { idempotencyKey: 'event ü' });
    assert.deepEqual([first.duplicate, second.duplicate], [false, true]);
    assert.deepEqual(second.results, first.results);
    assert.deepEqual(await values(topic.read()), [1]);
  }
});

test('reading continues after a cursor in all partitions', async () => {
  const topic = carnax.topic<number>('cursors');
  await topic.create({ partitions: 3 });
  const all = Array.from({ length: 30 }, (_, value) => value);
  await topic.append(all.map(value => ({ value, partition: value % 3 })));
  const seen: (number | null)[] = [];
  let cursor: string | undefined;
  // A new reader for each record.
  for (let reads = 0; reads < 30; reads++) {
    for await (const record of topic.read({ from: { cursor } })) {
      seen.push(record.value);
      cursor = record.cursor;
      break;
    }
  }
  assert.deepEqual(
    seen.sort((a, b) => Number(a) - Number(b)),
    all,
  );
  assert.deepEqual(await values(topic.read({ from: { cursor } })), []);
  await assert.rejects(topic.read({ from: { cursor: '../nonsense' } }).next(), TypeError);
});

test('a cursor of a deleted topic is an error, also if the new topic is shorter', async () => {
  const topic = carnax.topic<number>('replaced');
  await topic.create();
  await topic.append({ value: 1 });
  const cursor = (await topic.read().next()).value?.cursor;
  await fetch(`${server.endpoint}/v1/topics/replaced`, { method: 'DELETE' });
  await topic.create();
  await topic.append({ value: 2 });
  await assert.rejects(topic.read({ from: { cursor } }).next(), { code: 'topic_recreated' });
});

test('reading begins at a time or at the end', async () => {
  const topic = carnax.topic<number>('times');
  await topic.create();
  const start = Date.now() - 60_000; // retention deletes old records
  await topic.append([1, 2, 3].map(value => ({ value, timestamp: start + value * 1_000 })));
  assert.deepEqual(await values(topic.read({ from: { time: new Date(start + 2_000) } })), [2, 3]);
  assert.deepEqual(await values(topic.read({ from: { time: start + 2_500.5 } })), [3]);
  assert.deepEqual(await values(topic.read({ from: 'latest' })), []);
});

test('a follower gets new records until its signal is aborted', async () => {
  const topic = carnax.topic<number>('followed');
  await topic.create({ partitions: 2 });
  const stop = new AbortController();
  const records = topic.read({ follow: true, signal: stop.signal });
  for (const value of [1, 2, 3]) {
    const next = records.next();
    await topic.append({ value, partition: value % 2 });
    assert.equal((await next).value?.value, value);
  }
  const waiting = records.next();
  stop.abort(new Error('enough'));
  await assert.rejects(waiting, /^Error: enough$/);
});

test('values of other clients that are not JSON arrive as bytes', async () => {
  await carnax.topic('texts').create();
  const body = JSON.stringify({ records: [{ value: '2 shirts', key_base64: '/w==' }, { value: '2' }] });
  await fetch(`${server.endpoint}/v1/topics/texts/records`, {
    method: 'POST',
    body,
    headers: { 'content-type': 'application/json' },
  });
  assert.deepEqual(await values(carnax.topic('texts').read()), [new TextEncoder().encode('2 shirts'), 2]);
});

test('a writable stores records in order and waits while its buffer is full', async () => {
  const topic = carnax.topic<number>('written');
  await topic.create();
  const all = Array.from({ length: 5_000 }, (_, value) => value);
  const source = new ReadableStream<{ value: number }>({
    start(controller) {
      for (const value of all) controller.enqueue({ value });
      controller.close();
    },
  });
  await source.pipeTo(topic.writable({ bufferRecords: 700 }));
  assert.deepEqual(await values(topic.read()), all);
});

test('a writable fails with the error of the server', async () => {
  const writer = carnax.topic<number>('missing').writable().getWriter();
  writer.closed.catch(() => undefined);
  await writer.write({ value: 1 });
  await assert.rejects(writer.close(), { code: 'topic_not_found' });
});

test('a writable stops with the reason of its signal', async () => {
  const topic = carnax.topic<number>('stopped');
  await topic.create();
  const stop = new AbortController();
  const writer = topic.writable({ signal: stop.signal }).getWriter();
  await writer.write({ value: 1 });
  stop.abort(new Error('enough'));
  await assert.rejects(writer.closed, /^Error: enough$/);
});

test('errors have the code and the details of the server', async () => {
  const error: unknown = await carnax
    .topic('missing')
    .append({ value: 1 })
    .catch((reason: unknown) => reason);
  assert.ok(error instanceof CarnaxError);
  const { code, status, retryable, sideEffects, facts } = error;
  assert.deepEqual([code, status, retryable, sideEffects], ['topic_not_found', 404, false, 'none']);
  assert.equal(facts['topic'], 'missing');
  assert.match(error.message, /^topic_not_found: topic missing /);
});

test('invalid arguments are refused', async () => {
  const topic = carnax.topic('fields');
  await assert.rejects(topic.append({ value: undefined }), TypeError);
  await assert.rejects(topic.append({ value: 1, timestamp: new Date('nonsense') }), TypeError);
  assert.throws(() => new Carnax({ endpoint: 'localhost:8080' }), TypeError);
  assert.throws(() => new Carnax({ endpoint: [] }), TypeError);
  const secret = new Carnax({ endpoint: server.endpoint, token: 'secret\nsecret' });
  await assert.rejects(secret.topic('fields').create(), /^TypeError: invalid access token$/);
});

test('a value that JSON would change is refused, and deletes no key', async () => {
  const topic = carnax.topic('lossy');
  await topic.create();
  const lossy = [
    ...[NaN, Infinity, -Infinity, new Number(NaN), new Date('never'), Promise.resolve(1), /a/, new Error('lost')],
    ...[new Set([1]), new Map([[1, 2]]), new Set([1]).values(), new URLSearchParams('a=1'), new Headers({ a: '1' })],
    ...(runInNewContext('[new Date(NaN), new Set([1])]') as unknown[]),
  ];
  for (const value of lossy.flatMap(part => [part, { part }, [[part]]])) {
    await assert.rejects(topic.append({ key: 'k', value }), /which JSON cannot hold/);
  }

  const value = { none: null, empty: {}, 0: 'first', text: 'null {}', time: new Date(0) };
  await topic.append({ key: 'k', value });
  assert.deepEqual((await topic.read().next()).value?.value, { ...value, time: '1970-01-01T00:00:00.000Z' });
});

test('an integer that a number may round is read and written as a bigint', async () => {
  const topic = carnax.topic('integers');
  await topic.create();
  const unchanged = { text: 'a\\",9007199254740993', fraction: 0.1234567890123456, large: 2 ** 53 - 1, huge: 1e300 };
  const value = { id: 9007199254740993n, list: [-12345678901234567890123n, 1799215278123456800n], ...unchanged };
  await topic.append({ value });
  assert.deepEqual((await topic.read().next()).value?.value, value);

  const stored = await fetch(`${server.endpoint}/v1/topics/integers/partitions/0/records?offset=0&encoding=json`);
  assert.match(await stored.text(), /"id":9007199254740993,/);
});
