// Finds the records of a key that added partitions have left behind. docs/dev/design/key-reads.md has the reasons.
import { decodeBase64 } from '../base64.js';
import { CarnaxError, errorFromProblem } from '../error.js';
import { FETCH_PARTITIONS_MAX } from '../fetch.js';
import { findOffsets } from '../offsets.js';
import { partitionOf } from '../partitioner.js';
import type { Transport } from '../transport.js';
import type { KeyAddress, KeyPartition } from './partition.js';

const SAMPLE = { max_bytes: 1024 * 1024, max_records: 10_000 };
const SAMPLE_REQUESTS_MAX = 8;
const CACHED_TOPICS_MAX = 1_000;

interface Sample {
  partitions: { partition: number; records: { key: string | null }[]; caught_up: boolean; error?: unknown }[];
}

/** By client, and then by topic id and partition count: whether the topic has grown. */
const samples = new WeakMap<Transport, Map<string, boolean>>();

/** For a key without records in its partition. Fails if it has some where a lower partition count would put it. */
export async function checkNotMoved(
  { transport, topic, keyBase64 }: KeyAddress,
  empty: KeyPartition<unknown>,
  signal: AbortSignal | undefined,
): Promise<void> {
  const count = (await findOffsets(transport, topic, 'earliest', signal)).offsets.length;
  const [known, name] = [samples.get(transport) ?? new Map<string, boolean>(), `${empty.topicId}/${count}`];
  const hasGrown = known.get(name) ?? (count > 1 && (await hasMisplacedKeys(transport, empty, count, signal)));
  if (known.size >= CACHED_TOPICS_MAX) known.clear();
  samples.set(transport, known.set(name, hasGrown));
  if (!hasGrown) return;

  const key = decodeBase64(keyBase64);
  const former = new Set(Array.from({ length: count - 1 }, (_, index) => partitionOf(key, index + 1)));
  former.delete(empty.index);
  for (const index of former) {
    if (!(await empty.other(index).newestFrom(undefined, signal)).newest) continue;
    const message = `partitions were added, and the key has moved from partition ${index}, which has its records, to ${empty.index}`;
    throw new CarnaxError(message, { code: 'stale_routing', facts: { partition: empty.index } });
  }
}

/** Looks at the oldest records of each partition. */
async function hasMisplacedKeys(
  transport: Transport,
  { topic, topicId }: KeyPartition<unknown>,
  count: number,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const unread = Array.from({ length: count }, (_, index) => index);
  for (let requests = 0; requests < SAMPLE_REQUESTS_MAX && unread.length > 0; requests++) {
    const indexes = unread.splice(0, FETCH_PARTITIONS_MAX);
    const partitions = indexes.map(partition => ({ topic, topic_id: topicId, partition, at: 'earliest' }));
    const sample = await transport.send<Sample>({
      method: 'POST',
      path: '/fetch?encoding=base64',
      body: JSON.stringify({ partitions, ...SAMPLE }),
      check: body => errorFromProblem((body as Sample).partitions.find(({ error }) => error)?.error),
      signal,
    });
    for (const { partition, records, caught_up } of sample.partitions) {
      if (records.some(({ key }) => key !== null && partitionOf(decodeBase64(key), count) !== partition)) return true;
      if (records.length === 0 && !caught_up) unread.push(partition);
    }
  }
  return false;
}
