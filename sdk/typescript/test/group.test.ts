import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { Carnax, type GroupRecord } from '../src/index.js';
import { type Server, startServer } from './server.js';

let server: Server;
let carnax: Carnax;
before(async () => {
  server = await startServer();
  carnax = new Carnax({ endpoint: server.endpoint });
});
after(() => server.stop());

async function fill(topic: string, partitions: number, count: number): Promise<void> {
  await carnax.topic(topic).create({ partitions });
  await append(topic, 0, count);
}

async function append(topic: string, from: number, to: number): Promise<void> {
  const numbers = Array.from({ length: to - from }, (_, index) => from + index);
  await carnax.topic<number>(topic).append(numbers.map(value => ({ key: String(value), value })));
}

/** Deletes the first records of partition 0, as retention does. */
async function expire(topic: string, before: number): Promise<void> {
  const path = `/v1/topics/${topic}/partitions/0/records?before=${before}`;
  assert.equal((await fetch(`${server.endpoint}${path}`, { method: 'DELETE' })).status, 200);
}

const numbers = (records: GroupRecord<number>[]): number[] => records.map(({ value }) => value ?? -1);
const range = (count: number): number[] => Array.from({ length: count }, (_, value) => value);
const sorted = (values: number[]): number[] => [...values].sort((a, b) => a - b);

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise(resolve => setTimeout(resolve, 20));
}

test('each pass processes what is new', async () => {
  await fill('drained', 3, 1_200);
  const seen: number[] = [];
  const drain = (): Promise<number> =>
    carnax.group('cron').drain<number>('drained', records => void seen.push(...numbers(records)));
  assert.equal(await drain(), 1_200);
  assert.equal(await drain(), 0);
  await append('drained', 1_200, 1_210);
  assert.equal(await drain(), 10);
  assert.deepEqual(sorted(seen), range(1_210));
});

test('records whose handler fails are delivered again', async () => {
  await fill('repeated', 1, 3);
  const fail = carnax.group('cron').drain('repeated', () => Promise.reject(new Error('no database')));
  await assert.rejects(fail, /no database/);
  assert.equal(await carnax.group('cron').drain('repeated', () => undefined), 3);
});

test('a group continues after records that retention has deleted', async () => {
  await fill('expired', 1, 4);
  const group = carnax.group('late');
  const seen: number[] = [];
  const drain = (): Promise<number> => group.drain<number>('expired', records => void seen.push(...numbers(records)));
  assert.equal(await drain(), 4);
  await append('expired', 4, 8);
  await expire('expired', 6);
  assert.equal(await drain(), 2);
  await append('expired', 8, 10);
  await expire('expired', 10);
  assert.equal(await drain(), 0);

  // Retention can also overtake a member while it processes records.
  await append('expired', 10, 1_010);
  const stop = new AbortController();
  const handler = async (records: GroupRecord<number>[]): Promise<void> => {
    seen.push(...numbers(records));
    if (seen.at(-1) === 1_009) stop.abort();
    else await expire('expired', 1_008);
  };
  await group.run<number>(['expired'], handler, { signal: stop.signal });
  assert.deepEqual(seen, [0, 1, 2, 3, 6, 7, ...range(510).slice(10), 1_008, 1_009]);
});

test('a group reports the records that it skips', async t => {
  await fill('skipped', 1, 2);
  const group = carnax.group('late');
  await group.drain('skipped', () => undefined);
  await append('skipped', 2, 8);
  await expire('skipped', 6);
  const onDeleted = (deleted: unknown): never => {
    assert.deepEqual(deleted, { topic: 'skipped', partition: 0, start: 2, end: 6 });
    throw new Error('records are missing');
  };
  await assert.rejects(
    group.drain('skipped', () => undefined, { onDeleted }),
    /records are missing/,
  );
  const signal = AbortSignal.timeout(30_000);
  await assert.rejects(
    group.run(['skipped'], () => undefined, { onDeleted, signal }),
    /records are missing/,
  );
  const warn = t.mock.method(console, 'warn', () => undefined);
  assert.equal(await group.drain('skipped', () => undefined), 2);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /offsets 2 to 5 of skipped\/0 were deleted/);
});

test('of two passes at once, one leaves the partition to the other', async () => {
  await fill('raced', 1, 1_200);
  let calls = 0;
  const second = carnax.group('race');
  const count = await carnax.group('race').drain('raced', async () => {
    if (++calls === 1) assert.equal(await second.drain('raced', () => undefined), 1_200);
  });
  assert.deepEqual([count, calls], [500, 1]);
});

test('members share the partitions, and process each record once', async () => {
  await fill('shared', 4, 100);
  const group = carnax.group('workers');
  const stops = [new AbortController(), new AbortController()];
  const seen: number[][] = [[], []];
  const run = (member: number): Promise<void> =>
    group.run<number>(['shared'], records => void seen[member]?.push(...numbers(records)), {
      signal: (stops[member] as AbortController).signal,
    });
  const first = run(0);
  await until(() => seen[0]?.length === 100);
  const second = run(1);
  // New records until the second member has got partitions.
  let count = 100;
  while (seen[1]?.length === 0) {
    await append('shared', count, count + 20);
    count += 20;
    await new Promise(resolve => setTimeout(resolve, 100));
  }
  await until(() => seen.flat().length >= count);
  // The rest belongs to the second member as soon as the first one has left.
  stops[0]?.abort();
  await first;
  await append('shared', count, count + 40);
  await until(() => seen.flat().length >= count + 40);
  stops[1]?.abort();
  await second;
  assert.deepEqual(sorted(seen.flat()), range(count + 40));
  assert.equal(await group.drain('shared', () => undefined), 0);
});

test('a member ends with the error of its handler', async () => {
  await fill('broken', 1, 1);
  const run = carnax
    .group('broken')
    .run(['broken'], () => Promise.reject(new Error('no database')), { signal: new AbortController().signal });
  await assert.rejects(run, /no database/);
  assert.equal(await carnax.group('broken').drain('broken', () => undefined), 1);
});

test('a member that was removed joins again', async () => {
  await fill('removed', 1, 3);
  const stop = new AbortController();
  const seen: number[] = [];
  const members: string[] = [];
  const path = `${server.endpoint}/v1/groups/removed`;
  const run = carnax.group('removed').run<number>(
    ['removed'],
    async records => {
      const group = (await (await fetch(path)).json()) as { members: { member: string; epoch: number }[] };
      for (const { member, epoch } of group.members) {
        members.push(member);
        // The first member can no longer commit what it processes.
        if (members.length === 1) await fetch(`${path}/members/${member}?epoch=${epoch}`, { method: 'DELETE' });
      }
      seen.push(...numbers(records));
    },
    { signal: stop.signal },
  );
  await until(() => seen.length === 6);
  stop.abort();
  await run;
  assert.deepEqual(seen, [0, 1, 2, 0, 1, 2]);
  assert.equal(new Set(members).size, 2);
});
