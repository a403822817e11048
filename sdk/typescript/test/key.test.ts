// Reads of one key, and appends if it is unchanged, on a `carnax dev` with access tokens. The handles use a token that
// may only read and write topics.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Carnax, CarnaxError, type Key, type Topic } from '../src/index.js';
import { partitionOf } from '../src/partitioner.js';
import { ADMIN_TOKEN, type Server, startServer } from './server.js';
import { hasKafkaClient, startProducer } from './transaction.js';

const OPTIONS = { timeout: 150_000 };

type Intercept = (
  request: { method: string; url: URL },
  send: (idempotencyKey?: string) => Promise<Response>,
) => Promise<Response>;

interface Fixture {
  topic: Topic<unknown>;
  path: string;
  /** Stands between the client and the server. */
  intercept: (handle: Intercept | undefined) => void;
  appendOtherKey: () => Promise<unknown>;
}

let server: Server;
before(async () => {
  server = await startServer({ token: ADMIN_TOKEN });
});
after(() => server.stop());

async function admin<R>(method: string, path: string, body?: object): Promise<R> {
  const headers = { authorization: `Bearer ${ADMIN_TOKEN}`, 'content-type': 'application/json' };
  const response = await fetch(`${server.endpoint}/v1${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, text);
  return JSON.parse(text || 'null') as R;
}

async function fixture(name: string, definition: object = {}, timeoutMs = 30_000): Promise<Fixture> {
  const path = `/topics/${name}`;
  await admin('PUT', path, definition);
  const grants = [{ operations: ['read', 'write'], topics: { name } }];
  const { token } = await admin<{ token: string }>('POST', '/tokens', { grants });
  let handle: Intercept | undefined;
  const carnax = new Carnax({
    endpoint: server.endpoint,
    token,
    timeoutMs,
    fetch: (url, init) => {
      const send = (idempotencyKey?: string): Promise<Response> => {
        const headers = new Headers(init?.headers);
        if (idempotencyKey) headers.set('idempotency-key', idempotencyKey);
        return fetch(url, { ...init, headers });
      };
      return handle ? handle({ method: init?.method ?? '', url: new URL(new Request(url).url) }, send) : send();
    },
  });
  return {
    topic: carnax.topic(name),
    path,
    intercept: next => (handle = next),
    appendOtherKey: () => admin('POST', `${path}/records`, { records: [{ key: 'other', value: '0' }] }),
  };
}

async function values(key: Key<unknown>, since?: number): Promise<unknown[]> {
  const all = [];
  for await (const { value } of key.records(since)) all.push(value);
  return all;
}

async function lastOffset(key: Key<unknown>): Promise<number | undefined> {
  return (await key.latest())?.offset;
}

/** A frontend is listed shortly after its start. */
async function kafkaAddress({ endpoint }: Server): Promise<string> {
  for (;;) {
    const listed = await fetch(`${endpoint}/v1/cluster/frontends`);
    const [frontend] = ((await listed.json()) as { frontends: { address: string }[] }).frontends;
    if (frontend) return frontend.address;
    await sleep(100);
  }
}

/** Expects a conflict, and returns the actual offset. */
async function conflict(key: Key<unknown>, since: number | undefined): Promise<unknown> {
  const error: unknown = await key.appendIfUnchanged({ value: 1 }, since).catch((error: unknown) => error);
  assert.ok(error instanceof CarnaxError);
  assert.deepEqual([error.code, error.sideEffects], ['condition_failed', 'none']);
  return error.facts['actual'];
}

test('a key has only its own records', OPTIONS, async () => {
  const { topic } = await fixture('own', { partitions: 3 });
  for (const name of ['a b&c+ü', '', Uint8Array.of(255, 254), Uint8Array.of(254, 255), 'k'.repeat(3_000)]) {
    const key = topic.key(name);
    assert.deepEqual([await key.latest(), await values(key)], [undefined, []]);
    const { results } = await key.appendIfUnchanged([{ value: { a: 1 } }, { value: Uint8Array.of(255) }], null);
    const { baseOffset: first = NaN, partition } = results[0] ?? {};
    if (typeof name === 'string') {
      assert.equal((await topic.append({ key: name, value: null })).results[0]?.partition, partition);
    } else {
      await topic.key(name).appendIfUnchanged({ value: null }, first + 1);
    }
    assert.deepEqual(await values(key), [{ a: 1 }, Uint8Array.of(255), null]);
    assert.deepEqual(await values(key, first + 1), [null]);
    const tombstone = await key.latest();
    assert.deepEqual([tombstone?.offset, tombstone?.value], [first + 2, null]);
    for (const since of [undefined, first, first + 3]) {
      assert.equal(await conflict(topic.key(name), since), String(first + 2));
    }
    await key.appendIfUnchanged({ value: 2 }, first + 2);
  }
  const bytes = new Carnax({ endpoint: server.endpoint, token: ADMIN_TOKEN }).topic('own', { as: 'bytes' }).key('raw');
  await bytes.appendIfUnchanged({ value: Uint8Array.of(49) }, undefined);
  const { key, value } = (await bytes.latest()) ?? {};
  assert.deepEqual([key, value], ['raw', Uint8Array.of(49)]);
});

test('invalid arguments store nothing', OPTIONS, async () => {
  const { topic, appendOtherKey } = await fixture('invalid');
  const key = topic.key('a');
  for (const records of [[], { value: 1, key: 'b' }, { value: 1, partition: 0 }]) {
    await assert.rejects(key.appendIfUnchanged(records, undefined), TypeError);
  }
  for (const since of [-1, 0.5, NaN]) await assert.rejects(key.appendIfUnchanged({ value: 1 }, since), TypeError);
  assert.throws(() => topic.key(undefined as never), TypeError);
  assert.ok((await topic.read().next()).done);
  await appendOtherKey();
  assert.equal(await conflict(key, 0), 'none');
});

test('reads name the partition, and skip what they can', OPTIONS, async () => {
  const { topic, intercept } = await fixture('long');
  await topic.append({ key: 'old', value: 0 });
  const others = Array.from({ length: 600 }, () => ({ key: 'other', value: 'x'.repeat(1_000) }));
  for (let count = 0; count < 9; count++) await topic.append(others);
  await topic.append({ key: 'new', value: 1 });
  const end = 5_402;
  const starts: number[] = [];
  intercept(({ method, url: { searchParams } }, send) => {
    if (method === 'GET' && !searchParams.has('at')) {
      starts.push(searchParams.get('partition') === '0' ? Number(searchParams.get('offset')) : NaN);
    }
    return send();
  });
  assert.deepEqual([await lastOffset(topic.key('new')), starts], [end - 1, [end - 256]]);
  const [old, absent] = [topic.key('old'), topic.key('absent')];
  assert.deepEqual([await lastOffset(old), await values(old), await lastOffset(absent)], [0, [0], undefined]);
  assert.ok(!starts.splice(0).includes(NaN));
  await absent.appendIfUnchanged({ value: 1 }, undefined);
  await old.appendIfUnchanged({ value: 1 }, 0);
  assert.deepEqual(starts, [end, end, 0]);
});

test('writers of different keys see no conflict', OPTIONS, async () => {
  const { topic } = await fixture('shared', {}, 60_000);
  const write = async (_: unknown, writer: number): Promise<void> => {
    const key = topic.key(String(writer));
    for (const value of [0, 1]) await key.appendIfUnchanged({ value }, await lastOffset(key));
    assert.deepEqual(await values(key), [0, 1]);
  };
  await Promise.all(Array.from({ length: 16 }, write));
});

test('racing writers lose no increment, and a follower sees each', OPTIONS, async () => {
  const { topic, appendOtherKey } = await fixture('racing');
  const key = topic.key('counter');
  const write = async (): Promise<void> => {
    for (let stored = 0; stored < 4;) {
      const latest = await key.latest();
      try {
        await key.appendIfUnchanged({ value: Number(latest?.value ?? 0) + 1 }, latest?.offset);
        stored += 1;
        await appendOtherKey();
      } catch (error) {
        if (!(error instanceof CarnaxError && error.code === 'condition_failed')) throw error;
      }
    }
  };
  const [stop, followed] = [new AbortController(), [] as unknown[]];
  const follow = async (): Promise<void> => {
    for await (const { value } of key.follow(undefined, { signal: stop.signal })) {
      if (followed.push(value) === 16) stop.abort();
    }
  };
  await Promise.all([assert.rejects(follow, { name: 'AbortError' }), ...Array.from({ length: 4 }, write)]);
  const all = Array.from({ length: 16 }, (_, index) => index + 1);
  assert.deepEqual([followed, await values(key)], [all, all]);
});

test('lost requests and responses store once, without a conflict', OPTIONS, async () => {
  const { topic, intercept, appendOtherKey } = await fixture('lossy');
  const faults = ['request', undefined, 'response'];
  intercept(async ({ method }, send) => {
    const fault = method === 'POST' ? faults.shift() : undefined;
    if (fault === undefined) return send();
    if (fault === 'response') await (await send()).text();
    await appendOtherKey();
    throw new TypeError('connection reset');
  });
  await topic.key('a').appendIfUnchanged({ value: 1 }, undefined);
  assert.deepEqual([await values(topic.key('a')), faults], [[1], []]);
});

test('a call with an unknown outcome can be repeated', OPTIONS, async () => {
  const { topic, intercept, appendOtherKey } = await fixture('unknown');
  for (const fault of ['stored', 'lost', 'aborted']) {
    const [key, stop] = [topic.key(fault), new AbortController()];
    let attempts = 0;
    intercept(async ({ method }, send) => {
      if (method === 'GET') return send();
      if (fault !== 'lost') await (await send()).text();
      if (fault === 'aborted') stop.abort();
      // The second response ends the retries.
      return new Response('', { status: ++attempts === 1 ? 500 : 413 });
    });
    await assert.rejects(key.appendIfUnchanged({ value: 1 }, undefined, { signal: stop.signal }));
    intercept(() => Promise.resolve(new Response('', { status: 413 })));
    await assert.rejects(key.appendIfUnchanged({ value: 1 }, undefined), { sideEffects: 'possible' });
    intercept(undefined);
    await appendOtherKey();
    const { results } = await key.appendIfUnchanged({ value: 1 }, undefined);
    assert.equal(await conflict(key, undefined), String(results[0]?.baseOffset));
    assert.deepEqual(await values(key), [1]);
  }
});

test('a repeat after the end of its idempotency key reports no conflict', OPTIONS, async () => {
  const { topic, intercept } = await fixture('late');
  for (const isStored of [false, true]) {
    const key = topic.key(String(isStored));
    const stop = new AbortController();
    intercept(async ({ method }, send) => {
      if (method === 'GET') return send();
      if (isStored) await (await send()).text();
      stop.abort();
      return new Response('', { status: 500 });
    });
    await assert.rejects(key.appendIfUnchanged({ value: 1 }, undefined, { signal: stop.signal }));

    // As if its deadline had passed.
    const expired = ['carnax-until-1-late'];
    intercept((_, send) => send(expired.pop()));
    const repeat = key.appendIfUnchanged({ value: 1 }, undefined);
    if (isStored) await assert.rejects(repeat, { reason: 'idempotency_key_expired', sideEffects: 'possible' });
    else assert.equal(String((await repeat).results[0]?.baseOffset), await conflict(key, undefined));
    assert.deepEqual(await values(key), [1]);
  }
});

test('an append fails only if a record of its own key overtakes it elsewhere', OPTIONS, async () => {
  const { topic, path, intercept } = await fixture('overtaken', { partitions: 2 });
  const records = [{ key: 'a', value: '0', partition: 1 - partitionOf('a', 2) }];
  intercept(async ({ method }, send) => {
    if (method === 'POST') await admin('POST', `${path}/records`, { records });
    return send();
  });
  const overtaken = topic.key('a').appendIfUnchanged({ value: 1 }, undefined);
  await assert.rejects(overtaken, { code: 'stale_routing', sideEffects: 'possible' });
  const neighbor = ['b', 'c', 'd', 'e'].find(name => partitionOf(name, 2) === partitionOf('a', 2));
  assert.ok(neighbor);
  await topic.key(neighbor).appendIfUnchanged({ value: 1 }, undefined);
});

test('a tombstone elsewhere stops a key, whatever its timestamp, until it is moved', OPTIONS, async () => {
  const { topic, path } = await fixture('moved', { partitions: 2 });
  const own = partitionOf('a', 2);
  await topic.append({ key: 'a', value: 1 });
  const tombstone = { key: 'a', value: null, partition: 1 - own, timestamp: 1_500_000_000_000 };
  for (const headers of [[], [['carnax-moved-to', `${own}:1`]]]) {
    await admin('POST', `${path}/records`, { records: [{ ...tombstone, headers }] });
    await assert.rejects(topic.key('a').latest(), new RegExp(`carnax-moved-to=${own}:1;`));
  }

  // The stray record of another key ends what the cluster knows about the order.
  await topic.append({ key: 'a', value: 2 });
  await topic.append({ key: 'b', value: 0, partition: 1 - partitionOf('b', 2) });
  assert.deepEqual(await values(topic.key('a')), [1, 2]);
});

test('a busy partition is a timeout, and no conflict', OPTIONS, async () => {
  const { topic, intercept, appendOtherKey } = await fixture('busy', {}, 2_000);
  intercept(async ({ method }, send) => {
    if (method === 'POST') await appendOtherKey();
    return send();
  });
  await assert.rejects(topic.key('a').appendIfUnchanged({ value: 1 }, undefined), { code: 'timeout', retryable: true });
});

test('a key whose records are deleted has changed', OPTIONS, async () => {
  const { topic, path, appendOtherKey } = await fixture('deleted');
  const [trimmed, erased, absent] = [topic.key('trimmed'), topic.key('erased'), topic.key('absent')];
  assert.equal(await absent.latest(), undefined);
  await trimmed.appendIfUnchanged({ value: 1 }, undefined);
  await appendOtherKey();
  await erased.appendIfUnchanged({ value: 1 }, undefined);
  await admin('DELETE', `${path}/partitions/0/records?before=2`);
  await admin('POST', `${path}/erasures`, { keys: ['erased'] });
  while (await topic.key('erased').latest()) await sleep(100);
  await assert.rejects(values(trimmed, 0), { code: 'offset_below_log_start' });
  for (const key of [trimmed, topic.key('trimmed')]) assert.equal(await conflict(key, 0), 'none');
  for (const key of [erased, topic.key('erased')]) assert.equal(await conflict(key, 2), 'none');
  for (const key of [absent, trimmed, erased]) {
    await key.appendIfUnchanged({ value: 2 }, undefined);
    assert.deepEqual(await values(key), [2]);
  }
});

test('compaction hides no change', OPTIONS, async () => {
  await admin('PATCH', '/cluster/settings', { settings: { 'compact.interval.ms': '1000' } });
  const config = { 'cleanup.policy': 'compact', 'delete.retention.ms': 0, 'min.cleanable.dirty.ratio': '0' };
  const { topic } = await fixture('compacted', { config });
  const [kept, replaced, deleted] = [topic.key('kept'), topic.key('replaced'), topic.key('deleted')];
  for (const key of [kept, replaced, deleted]) await key.appendIfUnchanged({ value: 1 }, undefined);
  await topic.append([
    { key: 'replaced', value: 2 },
    { key: 'deleted', value: null },
    { key: 'last', value: 1 },
  ]);
  while (await topic.key('deleted').latest()) await sleep(100);
  assert.deepEqual([await conflict(replaced, 1), await conflict(deleted, 2)], ['3', 'none']);
  await kept.appendIfUnchanged({ value: 3 }, 0);
  await replaced.appendIfUnchanged({ value: 3 }, 3);
  await deleted.appendIfUnchanged({ value: 3 }, undefined);
});

test('an append waits for an open transaction', { ...OPTIONS, skip: !hasKafkaClient }, async context => {
  // The Kafka producer has no token.
  const open = await startServer();
  context.after(open.stop);
  const producer = startProducer(await kafkaAddress(open), 'pending');
  context.after(producer.stop);
  let [methods, ending]: [string, 'commit' | 'abort'] = ['', 'commit'];
  const topic = new Carnax({
    endpoint: open.endpoint,
    fetch: async (url, init) => {
      const response = await fetch(url, init);
      methods += ` ${init?.method ?? ''}`;
      if (methods.endsWith('POST GET GET')) await producer.run(ending);
      return response;
    },
  }).topic('pending');
  await topic.create();
  for (const [name, written, end] of [
    ['a', 'a', 'commit'],
    ['b', 'b', 'abort'],
    ['c', 'other', 'commit'],
  ] as const) {
    [methods, ending] = ['', end];
    await producer.run(`begin ${written}`);
    const key = topic.key(name);
    assert.equal(await key.latest(), undefined);
    await (name === 'a' ? conflict(key, undefined) : key.appendIfUnchanged({ value: 1 }, undefined));
    const appends = methods.split('POST').length - 1;
    methods = '';
    assert.deepEqual([await values(key), appends], name === 'a' ? [[0], 1] : [[1], 2]);
  }
});

test('a handle notices that its key has moved, or that its topic is new', OPTIONS, async () => {
  const { topic, path, intercept } = await fixture('grown');
  const [moves, stays] = [topic.key('d'), topic.key('a')];
  await moves.appendIfUnchanged({ value: 1 }, undefined);
  await stays.appendIfUnchanged({ value: 1 }, undefined);
  const follower = topic.key('d').follow();
  await follower.next();
  await admin('PATCH', path, { partitions: 2 });
  await stays.appendIfUnchanged({ value: 2 }, 1);
  const moved = { code: 'stale_routing', facts: { partition: 1 } };
  await assert.rejects(moves.appendIfUnchanged({ value: 2 }, 0), moved);
  await assert.rejects(moves.latest(), moved);
  // Ends the long poll early.
  intercept(({ url }) => {
    url.searchParams.delete('wait_ms');
    return fetch(url, { headers: { authorization: `Bearer ${ADMIN_TOKEN}` } });
  });
  await assert.rejects(follower.next(), moved);
  intercept(undefined);
  assert.equal(await conflict(topic.key('d'), 0), 'none');

  await admin('DELETE', path);
  await admin('PUT', path, {});
  await topic.append([0, 1, 2].map(value => ({ key: 'a', value })));
  await assert.rejects(stays.appendIfUnchanged({ value: 3 }, 2), { code: 'topic_recreated' });
  await stays.appendIfUnchanged({ value: 3 }, await lastOffset(stays));
});
