// Appends without a key of the caller are stored once, whichever table of the cluster is full. The tests share the
// producers of their process, so they run in this order.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { Carnax, type Topic } from '../src/index.js';
import { ADMIN_TOKEN, type Server, startServer } from './server.js';

let server: Server;
let carnax: Carnax;
let token: string;
/** The producer of each successful append, or undefined for a key. */
let producers: (string | undefined)[];
let losses = 0;

before(async () => {
  server = await startServer({ token: ADMIN_TOKEN });
  const observe: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (!response.ok || !/\/(records|append)\?/.test(url as string)) return response;
    producers.push(new Headers(init?.headers).get('carnax-producer-id') ?? undefined);
    if (losses === 0) return response;
    losses -= 1;
    throw new Error('response lost by the test');
  };
  ({ token } = (await call('POST', '/tokens', {
    grants: [{ topics: { prefix: '' }, operations: ['read', 'write', 'describe'] }],
  })) as { token: string });
  carnax = new Carnax({ endpoint: server.endpoint, token, fetch: observe });
});
after(() => server.stop());

async function call(method: string, path: string, body: object = {}): Promise<unknown> {
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${ADMIN_TOKEN}` };
  const response = await fetch(`${server.endpoint}/v1${path}`, { method, headers, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}

async function prepare(name: string, keys: number | null, producersMax: number | null): Promise<Topic<number>> {
  await call('PATCH', '/cluster/settings', { settings: { 'idempotency.max': keys, 'producer.max': producersMax } });
  await call('PUT', `/topics/${name}`);
  producers = [];
  return carnax.topic<number>(name);
}

async function values(topic: Topic<number>): Promise<number[]> {
  const all = [];
  for await (const { value } of topic.read()) all.push(value ?? -1);
  return all.sort((a, b) => a - b);
}

const range = (count: number): number[] => Array.from({ length: count }, (_, value) => value);

/** Makes the process count as busy. These calls end before their requests. */
async function callOften(topic: Topic<number>): Promise<void> {
  const signal = AbortSignal.abort();
  await Promise.allSettled(range(2_000).map(value => topic.append({ value }, { signal })));
}

test('a process begins with keys, and keeps them if producers are refused', async () => {
  const topic = await prepare('keys', null, null);
  await topic.append({ value: 0 });
  await prepare('keys', null, 0).then(callOften);
  await topic.append({ value: 1 });
  assert.deepEqual([await values(topic), producers], [range(2), [undefined]]);
});

test('a busy process stops using keys', async () => {
  const topic = await prepare('busy', null, null);
  await topic.append({ value: 0 });
  await callOften(topic);
  for (const value of range(3)) await topic.append({ value });
  assert.deepEqual(producers, [undefined, ...range(3).map(() => producers[1] ?? 'a producer')]);
});

test('appends go on when the token has used up its share of keys', async () => {
  const filler = await prepare('filler', 10, null);
  const impatient = new Carnax({ endpoint: server.endpoint, token, timeoutMs: 9_000 }).topic('filler');
  const fill = async (): Promise<void> => {
    for (const value of range(10)) await impatient.append({ value }, { idempotencyKey: String(value) });
  };
  await assert.rejects(fill, { reason: 'share_used_up' });
  assert.deepEqual(await values(filler), range(5));
  const topic = await prepare('share', 10, null);
  for (const round of range(5)) await Promise.all(range(8).map(value => topic.append({ value: 8 * round + value })));
  assert.deepEqual(await values(topic), range(40));
  assert.ok(new Set(producers).size <= 8 && !producers.includes(undefined));
});

test('a producer survives lost responses and refusals', async () => {
  const topic = await prepare('lost', 0, null);
  for (const value of range(3)) {
    losses = 1;
    const options = { conditions: [{ partition: 0, nextOffset: value }] };
    const { duplicate, results } = await topic.append({ value }, options);
    assert.deepEqual([duplicate, results[0]?.baseOffset], [false, value]);
    await assert.rejects(topic.append({ value: -1 }, options), { code: 'condition_failed' });
  }
  assert.deepEqual([await values(topic), new Set(producers).size], [range(3), 1]);
});

test('a producer that another process has used is replaced', async () => {
  const topic = await prepare('copied', null, null);
  await topic.append({ value: 0 });
  const headers = {
    'content-type': 'application/json',
    authorization: `Bearer ${token}`,
    'carnax-producer-id': producers[0] ?? '',
    'carnax-sequence': String(1n << 100n),
    'carnax-sequence-mode': 'increasing',
  };
  await fetch(`${server.endpoint}/v1/topics/copied/records`, {
    method: 'POST',
    headers,
    body: '{"records":[{"value":"1"}]}',
  });
  await topic.append({ value: 2 });
  await topic.append({ value: 3 });
  await call('POST', `/producers/${producers.at(-1) ?? ''}/epoch`);
  await topic.append({ value: 4 });
  assert.deepEqual(await values(topic), range(5));
});
