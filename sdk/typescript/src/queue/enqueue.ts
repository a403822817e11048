// Adds single jobs to a queue, so that a program need not name its topic.
import { checkAppendNames, checkMisplaced } from '../options.js';
import { Topic } from '../topic.js';
import type { Transport } from '../transport.js';

/** For how long a client uses the topic that it has found for a queue. */
const TOPIC_CACHE_MS = 10_000;
const TOPICS = new WeakMap<Transport, Map<string, { topic: string; foundAt: number }>>();

export interface EnqueueOptions {
  /** No worker gets the job earlier. At most a year. */
  delayMs?: number | undefined;
  /** The same as a time, in milliseconds since 1970 or as a date. */
  deliverAt?: number | Date | undefined;
  /** With `order=key`, jobs with the same key run in order. */
  key?: string | undefined;
  /** While a job holds this key, nothing is stored. A job holds it while it is pending or dead. */
  once?: string | undefined;
  /** How long a job that succeeds holds `once` after it was due. With 0, the key ends with the job. Default: a day. */
  onceForMs?: number | undefined;
  /** Default: the only topic of the queue, or else the one with its name. */
  topic?: string | undefined;
  signal?: AbortSignal | undefined;
}

/** A stored job. The calls that take the id of a job also take this. */
export interface Enqueued {
  id: string;
  /** Whether the job with this id held the key `once` already. It can be from an attempt of this call whose response was lost. */
  duplicate: boolean;
}

export async function enqueue(
  transport: Transport,
  queue: string,
  value: unknown,
  options: EnqueueOptions,
): Promise<Enqueued> {
  if (typeof options !== 'object') throw new TypeError('invalid options: expected an object, such as { delayMs }');
  checkMisplaced(options, ['delay'], 'in delayMs, as milliseconds');
  checkAppendNames('the options of enqueue', options, [
    'delayMs',
    'deliverAt',
    'key',
    'once',
    'onceForMs',
    'topic',
    'signal',
  ]);
  const { key, once, onceForMs, signal } = options;
  const record = { value, key, deliverAt: deliveryTime(options) };
  const topic = new Topic<unknown>(transport, options.topic ?? (await topicOf(transport, queue, signal)), 'json');
  const { id, duplicate } = await topic.append(record, { once, onceForMs, signal });
  return { id, duplicate };
}

function deliveryTime({ delayMs, deliverAt }: EnqueueOptions): number | Date | undefined {
  if (delayMs === undefined) return deliverAt;
  if (deliverAt !== undefined) throw new TypeError('invalid options: delayMs and deliverAt cannot be combined');
  if (!Number.isFinite(delayMs)) throw new TypeError(`invalid delayMs: ${delayMs}, expected milliseconds`);
  return delayMs > 0 ? Math.ceil(Date.now() + delayMs) : undefined;
}

/** The only topic of a queue, or else the one with its name, or else the one that the client has used so far. */
async function topicOf(transport: Transport, queue: string, signal: AbortSignal | undefined): Promise<string> {
  const known = TOPICS.get(transport) ?? new Map<string, { topic: string; foundAt: number }>();
  TOPICS.set(transport, known);
  const cached = known.get(queue);
  if (cached && performance.now() - cached.foundAt < TOPIC_CACHE_MS) return cached.topic;
  const path = `/queues/${encodeURIComponent(queue)}`;
  const { topics } = await transport.send<{ topics: string[] }>({
    method: 'GET',
    path,
    expectedField: 'topics',
    signal,
  });
  const topic =
    topics.find(name => name === queue || topics.length === 1) ?? topics.find(name => name === cached?.topic);
  if (topic === undefined) throw new TypeError(`queue ${queue} has ${topics.length} topics: choose one with topic`);
  known.set(queue, { topic, foundAt: performance.now() });
  return topic;
}
