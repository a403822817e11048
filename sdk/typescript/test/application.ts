// The application of testing/jobs/ in TypeScript. application.py there describes it.
import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { Carnax, CarnaxError, type Job, type NewRecord } from '../src/index.js';

interface Task {
  name: string;
  action: string;
  gate: string;
}

interface Fields {
  key: string | null;
  value: Task;
  deliver_at: number | null;
}

const [role, name = '', ...declared] = process.argv.slice(2);
const carnax = new Carnax({ timeoutMs: 120_000 });
const queue = carnax.queue<Task>(name);
/** The receipt of the job that the client has taken last. */
let taken: string[] = [];

async function handle({ id, value, deliveries, receipt, reject, postpone, signal }: Job<Task>): Promise<void> {
  if (!value) throw new Error('job without a value');
  const { action, gate } = value;
  console.log(`started ${value.name} ${id} ${Date.now()}`);
  signal.addEventListener('abort', () => {
    console.log(`told ${value.name}`);
  });
  if (action === 'poll') await sleep(100);
  while (action === 'hold' && existsSync(gate)) await sleep(50, undefined, { signal });
  if (action === 'flaky' && deliveries === 1) throw new Error('injected');
  if (action === 'poll' && existsSync(gate)) postpone(0);
  else if (action === 'reject' && existsSync(gate)) reject('injected');
  else await carnax.topic(`${name}-results`).append(action === 'ack' ? [] : { value: value.name }, { ack: [receipt] });
}

async function declare(topics: string[]): Promise<void> {
  for (const topic of [...topics, 'results']) {
    await carnax.topic(`${name}-${topic}`).declare({ partitions: 2, config: { 'append.durability': 'quorum' } });
  }
  const config = { 'lease.ms': 2_000, 'deliveries.max': 100, 'backoff.ms': 100, 'backoff.max.ms': 100 };
  await queue.declare({ topics: topics.map(topic => `${name}-${topic}`), config });
}

function record({ key, value, deliver_at }: Fields): NewRecord<Task> {
  return { key, value, deliverAt: deliver_at ?? undefined };
}

const CALLS: Record<string, (...given: never[]) => Promise<unknown>> = {
  declare,
  enqueue: async (topic: string, all: Fields[]) => (await carnax.topic(`${name}-${topic}`).append(all.map(record))).ids,
  once: async (topic: string, fields: Fields, once: string) => {
    const { id, duplicate } = await carnax
      .topic(`${name}-${topic}`)
      .append(record(fields), { once, onceForMs: 3_600_000 });
    return [id, duplicate];
  },
  add: async ({ key, value }: Fields, delayMs: number, once: string, onceForMs: number) => {
    const options = { delayMs, key: key ?? undefined, once, onceForMs, topic: `${name}-a` };
    const { id, duplicate } = await queue.enqueue(value, options);
    return [id, duplicate];
  },
  declare_own: (partitions: number | null, config: Record<string, string>) =>
    queue.declare({ partitions: partitions ?? undefined, config }),
  alter: (config: Record<string, string | null>, discardDead: boolean) => queue.alter({ config, discardDead }),
  limited_by: async () => (await queue.describe()).limitedBy,
  take: async () => {
    const messages = await queue.receive({ waitMs: 30_000 });
    taken = messages.map(({ receipt }) => receipt);
    return messages[0]?.id;
  },
  add_next: async (value: Task, headers: Record<string, string>) =>
    (await queue.enqueue(value, { headers: Object.entries(headers), ack: taken })).id,
  add_many: async (all: Fields[]) => {
    const jobs = await queue.enqueueMany(all.map(record), { ack: taken });
    taken = [];
    return jobs.map(({ id }) => id);
  },
  add_until_start: async (topic: string, once: string) => {
    const { id, duplicate } = await carnax.queue(name).enqueue(once, { once, onceUntil: 'start', topic });
    return [id, duplicate];
  },
  cancel_found: async (once: string) => queue.cancel(await queue.find(once)),
  find: (once: string) => queue.find(once).then(found => found && [found.id, found.state]),
  job: (id: string) => queue.job(id).then(({ state, dueAt }) => [state, dueAt]),
  list: async (state: 'dead') => {
    const rows = [];
    for await (const { id, key, failedAt } of queue.messages(state)) rows.push([id, key, failedAt]);
    return rows;
  },
  counts: async () => (await queue.describe()).counts,
  redrive: async (id: string) => (await queue.redrive([id])).redriven,
  cancel: (id: string) => queue.cancel(id),
  cancel_many: (ids: string[]) => queue.cancelMany(ids),
  run_now: (id: string) => queue.runNow(id),
  reschedule: (id: string, time: number) => queue.reschedule(id, new Date(time)),
  discard: (id: string) => queue.discard(id),
  purge: () => queue.purge(),
  reset: (to: 'earliest' | 'latest') => queue.reset(to),
};

if (role === 'worker') {
  await declare(declared);
  await queue.work(handle, { concurrency: 4 });
} else {
  for await (const line of createInterface(process.stdin)) {
    const [call, ...given] = JSON.parse(line) as [string, ...never[]];
    const perform = CALLS[call];
    if (!perform) throw new Error(`unknown call ${call}`);
    try {
      console.log(JSON.stringify({ ok: (await perform(...given)) ?? null }));
    } catch (error) {
      if (!(error instanceof CarnaxError)) throw error;
      console.log(JSON.stringify({ error: error.message }));
    }
  }
}
