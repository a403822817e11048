// What an application relies on: declarations, lost leases, stored errors, checked options and tests of handlers.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Carnax, type Job, type Queue, testJob } from '../src/index.js';
import { type Server, startServer } from './server.js';

const OPTIONS = { timeout: 120_000 };

let server: Server;
let carnax: Carnax;
before(async () => {
  server = await startServer();
  carnax = new Carnax({ endpoint: server.endpoint });
  await carnax.topic('results').create();
});
after(() => server.stop());

async function filled<T>(name: string, values: T[], config: Record<string, number> = {}): Promise<Queue<T>> {
  await carnax.topic(name).create();
  await carnax.topic(name).append(values.map(value => ({ value })));
  await carnax.queue(name).create({ topics: [name], config });
  return carnax.queue<T>(name);
}

/** Handles the messages of one receive, and returns the reported errors. */
async function workOnce<T>(queue: Queue<T>, leaseMs: number, handler: (job: Job<T>) => unknown): Promise<string[]> {
  const [stop, errors] = [new AbortController(), [] as string[]];
  const handle = (job: Job<T>): unknown => {
    stop.abort();
    return handler(job);
  };
  const onError = (error: unknown): number => errors.push(String(error));
  await queue.work(handle, { concurrency: 10, leaseMs, signal: stop.signal, onError });
  return errors;
}

/** Blocks the event loop until another process has leased the message, and perhaps finished it. */
function takeOver(name: string, finish: boolean): void {
  const program = `
    import { Carnax } from '${new URL('../src/index.js', import.meta.url).href}';
    const queue = new Carnax({ endpoint: '${server.endpoint}' }).queue('${name}');
    let messages = [];
    while (messages.length === 0) messages = await queue.receive({ waitMs: 5000, leaseMs: 60000 });
    if (${String(finish)}) await queue.settle({ ack: [messages[0].receipt] });
    await new Promise(resolve => setTimeout(resolve, 500));`;
  execFileSync(process.execPath, ['--input-type=module', '--eval', program], OPTIONS);
}

test('a declared topic keeps the changes of an operator', async () => {
  const [topic, options] = [carnax.topic('declared'), { partitions: 2, config: { 'retention.ms': 1e8 } }];
  const url = `${server.endpoint}/v1/topics/declared`;
  await topic.declare(options);
  const body = JSON.stringify({ config: { 'retention.ms': 2e8 } });
  await fetch(url, { method: 'PATCH', headers: { 'content-type': 'application/json' }, body });
  await topic.declare(options);
  assert.match(await (await fetch(url)).text(), /"partitions":2,.*"retention.ms":"200000000"/);
  await assert.rejects(topic.create(options), { code: 'topic_exists' });
  await assert.rejects(topic.declare({ config: { retention: 1 } }), { code: 'invalid_value' });
});

test('a declared queue keeps its topics, progress and settings', async () => {
  const [queue, config] = [carnax.queue('declared'), { 'deliveries.max': 2 }];
  await Promise.all(['a', 'b'].map(name => carnax.topic(name).declare()));
  await queue.declare({ topics: ['a'], config });
  assert.equal((await queue.describe()).config['deliveries.max'], '2');
  await queue.create({ topics: ['a'], config: { order: 'key', 'deliveries.max': 9 } });
  const settings = (await queue.describe()).config;
  await queue.declare({ topics: ['b'], config });
  await carnax.topic('b').append(Array.from({ length: 20 }, (_, value) => ({ value })));
  await queue.settle({ ack: (await queue.receive({ max: 20 })).map(({ receipt }) => receipt) });
  await carnax.topic('b').append({ value: 'unfinished' });
  for (const topics of [['a', 'b'], ['a'], ['a', 'b']]) await queue.declare({ topics, config, start: 'latest' });
  const described = await queue.describe();
  assert.deepEqual([described.topics, described.config, described.backlog], [['a', 'b'], settings, 1]);
  await assert.rejects(queue.declare({ topics: ['missing'] }), { code: 'topic_not_found' });
});

test('an older server is named', async () => {
  const withoutRoute: typeof fetch = (url, init) => fetch((url as string).replace('/declare', '/unknown'), init);
  const queue = new Carnax({ endpoint: server.endpoint, fetch: withoutRoute }).queue('refused');
  await assert.rejects(queue.declare(), { code: 'route_not_found', message: /older than this client/ });
});

test('a handler that blocks beyond its lease is aborted, with a warning', OPTIONS, async () => {
  const queue = await filled('blocked', [1]);
  const errors = await workOnce(queue, 1_000, async ({ signal }) => {
    takeOver('blocked', false);
    await once(signal, 'abort');
    signal.throwIfAborted();
  });
  assert.match(errors.join('\n'), /^CarnaxError: lease_lost: lease ended while its handler ran.*$/);
  assert.equal((await queue.describe()).leased, 1);
});

test('a job that has run twice is reported, also if its handler never yields', OPTIONS, async () => {
  for (const finish of [false, true]) {
    const name = `twice-${String(finish)}`;
    const errors = await workOnce(await filled(name, [1]), 1_000, () => {
      takeOver(name, finish);
    });
    assert.match(errors[0] ?? '', /lease of 1000 ms not renewed for/);
    assert.equal(errors.join().includes('1 leases ended before the acknowledgement'), !finish);
  }
});

test('a handler that settles its own message continues', OPTIONS, async () => {
  const queue = await filled('own', [0, 1]);
  const aborted: boolean[] = [];
  const errors = await workOnce(queue, 3_000, async ({ value, receipt, signal }) => {
    if (value) await queue.settle({ ack: [receipt] });
    else await carnax.topic('results').append({ value }, { ack: [receipt] });
    await sleep(4_000);
    aborted.push(signal.aborted);
  });
  assert.deepEqual([errors, aborted], [[], [false, false]]);
});

test('a worker that is stopped during its start ends normally', async () => {
  const queue = await filled('early', [1]);
  await queue.work(() => undefined, { signal: AbortSignal.abort() });
  assert.equal((await queue.describe()).backlog, 1);
});

test('stored errors have causes and frames', OPTIONS, async () => {
  function connect(): Error {
    return new Error('down');
  }
  const queue = await filled('errors', ['cause', 'group', 'text'], { 'deliveries.max': 1 });
  await workOnce(queue, 60_000, async function charge({ value, reject }) {
    await sleep(1);
    if (value === 'cause') throw new Error('€'.repeat(2_000), { cause: connect() });
    if (value === 'group') await Promise.any([Promise.reject(connect()), Promise.reject(new RangeError('late'))]);
    reject('no address');
  });
  const texts = new Map<unknown, string>();
  for await (const { value, error } of queue.messages('dead')) texts.set(value, error ?? '');
  const frame = (name: string): string => String.raw`\n  at ${name} \(jobs.test.js:\d+\)`;
  const down = `\ncaused by Error: down${frame('connect')}${frame('charge')}`;
  assert.match(texts.get('cause') ?? '', new RegExp(`^Error: €{200,}${frame('charge')}${down}$`));
  assert.match(texts.get('group') ?? '', new RegExp(`^AggregateError: .*${down}\ncaused by RangeError: late`, 's'));
  assert.equal(texts.get('text'), 'no address');
});

test('an append to a topic acknowledges messages', async () => {
  const queue = await filled('acked', [1]);
  const ack = (await queue.receive()).map(({ receipt }) => receipt);
  await carnax.topic('results').append({ value: 1 }, { ack });
  assert.equal((await queue.describe()).leased, 0);
  await assert.rejects(carnax.topic('results').append({ value: 1 }, { ack }), { code: 'lease_lost' });
});

test('misspelled parts of an append are refused, and other unknown names are reported once', async t => {
  const warn = t.mock.method(console, 'warn', () => undefined);
  const queue = await filled('names', [1]);
  const topic = carnax.topic('names');
  for (const [record, options, message] of [
    [{ deliver_at: Date.now() + 1e6 }, {}, /write deliverAt/],
    [{}, { idempotency_key: 'a' }, /write idempotencyKey/],
    [{}, { conditions: [{ partition: 0, fencingToken: 'a', next_offset: 0 }] }, /write nextOffset/],
    [{}, { ack: testJob(1) }, /invalid ack/],
    [{}, { ack: [testJob(1)] }, /expected receipts/],
    [{}, { deliverAt: Date.now() + 1e6 }, /deliverAt belongs in the record/],
    [{ once: 'a' }, {}, /once belongs in the options/],
  ] as [object, object, RegExp][]) {
    await assert.rejects(topic.append({ value: 1, ...record }, options), { name: 'TypeError', message });
  }
  assert.equal((await queue.describe()).backlog, 1);
  for await (const record of topic.read()) await topic.append(record);
  await topic.append([...(await queue.receive()), testJob(1)]);
  assert.equal(warn.mock.callCount(), 0);

  for (const value of [1, 2]) await topic.append({ value, ...{ delay: 5 } });
  await queue.receive({ wait: 1 } as object);
  await queue.settle({ release: [{ receipt: 'wrong', ...{ delay_ms: 5 } }] });
  await queue.work(() => undefined, { signal: AbortSignal.abort(), ...{ time_limit: 5 } });
  assert.deepEqual(
    warn.mock.calls.map(call => /unknown name (\w+)/.exec(String(call.arguments[0]))?.[1]),
    ['delay', 'wait', 'delay_ms', 'time_limit'],
  );
});

test('a handler runs with a test job', async () => {
  await carnax.topic('tested').create();
  const handle = async ({ value, receipt, deliveries, reject, postpone }: Job<unknown>): Promise<void> => {
    if (value === null) reject('empty');
    else if (deliveries > 1) postpone(5);
    else await carnax.topic('tested').append({ value: typeof value }, { ack: [receipt] });
  };
  const jobs = [testJob<unknown>(null), testJob(1, { deliveries: 2 }), testJob(new Date())];
  for (const job of jobs) await handle(job);
  assert.deepEqual(
    jobs.map(({ outcome }) => outcome),
    [{ kind: 'reject', reason: 'empty' }, { kind: 'postpone', delayMs: 5 }, { kind: 'ack' }],
  );
  assert.equal((await carnax.topic('tested').read().next()).value?.value, 'string');
});
