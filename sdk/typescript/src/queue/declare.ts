import { CarnaxError } from '../error.js';
import { Topic } from '../topic.js';
import type { Transport } from '../transport.js';
import { sleep } from '../wait.js';
import { sendToNewRoute } from './jobs.js';

const WRITES_MAX = 10;
/** Time for the write of another instance that has read the queue before this one wrote it. */
const CHECK_MS = 250;

export interface QueueOptions {
  topics: readonly string[];
  /** Where the queue begins in topics that are new to it. Default: `earliest`. */
  start?: 'earliest' | 'latest' | undefined;
  /** Such as `{ 'deliveries.max': 3, 'dead.letter.topic': 'dead' }`. Omitted entries get their defaults. */
  config?: Readonly<Record<string, string | number>> | undefined;
}

/** The same, with optional topics. */
export type DeclareOptions = Omit<QueueOptions, 'topics'> & { topics?: readonly string[] | undefined };

/** The topics of a queue, or for a new one a topic with its name, which is created if it is missing. */
export async function ownTopics(transport: Transport, path: string, name: string): Promise<readonly string[]> {
  const existing = await find(transport, path);
  const topics = existing?.topics.length ? existing.topics : [name];
  if (topics.includes(name)) await new Topic(transport, name, 'json').declare();
  return topics;
}

export async function declareQueue(transport: Transport, path: string, options: QueueOptions): Promise<void> {
  const { topics, start, config } = options;
  if (!Array.isArray(options.topics) || topics.length === 0)
    throw new TypeError('invalid topics: expected { topics: [names] }');
  // A read needs no permission to change the queue.
  const existing = await find(transport, path);
  const hasTopics = topics.every(topic => existing?.topics.includes(topic));
  if (existing && hasTopics && !('dead_letters_stopped' in existing)) return;
  try {
    const body = JSON.stringify({ topics, start, config });
    await sendToNewRoute(transport, { method: 'POST', path: `${path}/declare`, body }, 'declare');
  } catch (error) {
    if (hasTopics && error instanceof CarnaxError && error.code === 'forbidden') return;
    if (!(error instanceof CarnaxError && error.code === 'feature_level_too_low')) throw error;
    await declareByReplacing(transport, path, options);
  }
}

/** Before version 0.5, the API can only replace a whole queue. So this reads it, writes it with the missing topics, and checks the result. */
async function declareByReplacing(transport: Transport, path: string, options: QueueOptions): Promise<void> {
  const { topics, start, config } = options;
  let failure: CarnaxError | undefined;
  for (let writes = 1; ; writes++) {
    const queue = (await find(transport, path)) ?? { topics: [], config };
    if (topics.every(topic => queue.topics.includes(topic))) return;
    if (writes > WRITES_MAX) {
      const text = `queue replaced by another client during ${WRITES_MAX} attempts to add topics`;
      throw failure ?? new CarnaxError(text, { code: 'conflict', retryable: true, sideEffects: 'possible' });
    }
    failure = undefined;
    const body = JSON.stringify({ topics: [...new Set([...queue.topics, ...topics])], start, config: queue.config });
    try {
      // A retry needs a new read: the same body could undo what others have changed meanwhile.
      await transport.send({ method: 'PUT', path, body, retry: false });
    } catch (error) {
      if (!(error instanceof CarnaxError && error.retryable)) throw error;
      failure = error;
    }
    await sleep(CHECK_MS * writes * (1 + Math.random()));
  }
}

async function find(transport: Transport, path: string): Promise<QueueOptions | undefined> {
  try {
    return await transport.send<QueueOptions>({ method: 'GET', path });
  } catch (error) {
    if (error instanceof CarnaxError && error.code === 'queue_not_found') return undefined;
    throw error;
  }
}
