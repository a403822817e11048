// Finds the values of a key in other partitions, where another client or added partitions have left them.
// docs/dev/design/key-reads.md has the reasons.
import { CarnaxError } from '../error.js';
import type { StoredRecord } from '../record.js';
import type { KeyPartition } from './partition.js';

const MOVED_TO_HEADER = 'carnax-moved-to';

/** For each other partition, an offset before which a search has accounted for all records of the key. */
export type Known = Map<number, number>;

/** For one handle, which searches no record twice. */
export class OtherPartitions {
  /** By topic id and partition: an offset before which the key has no value. */
  readonly #searched = new Map<string, number>();

  /** Fails if another partition has a value of the key or deletes it, unless the record at `last` is known to be newer. */
  async check(
    current: KeyPartition<unknown>,
    last: number | undefined,
    signal: AbortSignal | undefined,
  ): Promise<Known> {
    const { others } = current;
    const known = new Map(others.map(({ partition, until }) => [partition, until]));
    if (last !== undefined && current.newerFrom !== undefined && last >= current.newerFrom) return known;

    for (const { partition, from, until } of others) {
      const name = `${current.topicId}/${partition}`;
      const start = Math.max(from, this.#searched.get(name) ?? 0);
      if (start >= until) continue;

      const { newest, end } = await current.other(partition).newestFrom(start, signal);
      if (newest && (newest.value !== null || (await deletesOwnValue(current, newest, signal)))) {
        throw foundIn(current, partition);
      }
      this.#searched.set(name, end);
    }
    return known;
  }
}

/** Returns another partition in which the key has got a record since `known`, which it advances. */
export async function findAdded(
  current: KeyPartition<unknown>,
  known: Known,
  signal: AbortSignal | undefined,
): Promise<number | undefined> {
  for (const { partition, from, until } of current.others) {
    const start = Math.max(from, known.get(partition) ?? 0);
    if (start >= until) continue;

    const { newest, end } = await current.other(partition).newestFrom(start, signal);
    if (newest) return partition;
    known.set(partition, end);
  }
  return undefined;
}

/** Whether the newest record in the key's own partition is a value that is not known to be newer than a tombstone elsewhere. */
async function deletesOwnValue(
  current: KeyPartition<unknown>,
  tombstone: StoredRecord<unknown>,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  // As bytes, because the JSON value null is no tombstone.
  const { newest: own } = await current.other(current.index).newestFrom(undefined, signal);
  if (!own || own.value === null) return false;
  return own.offset < Math.min(current.newerFrom ?? Infinity, movedTo(tombstone, current.index) ?? Infinity);
}

/** The offset from which on the records of a partition are newer than a tombstone, if its header names that partition. */
function movedTo({ headers }: StoredRecord<unknown>, partition: number): number | undefined {
  const value = headers.find(([name]) => name === MOVED_TO_HEADER)?.[1];
  const match = /^([0-9]+):([0-9]+)$/.exec(value ?? '');
  return match?.[1] === String(partition) ? Number(match[2]) : undefined;
}

function foundIn({ index, end }: KeyPartition<unknown>, partition: number): CarnaxError {
  const message =
    `the key belongs into partition ${index}, but has records in partition ${partition}: read them, append the ` +
    `current value by key, and then append a tombstone there with the header ${MOVED_TO_HEADER}=${index}:${end}; ` +
    'partitions were added, or a producer assigns keys in another way (librdkafka without partitioner=murmur2_random)';
  return new CarnaxError(message, { code: 'stale_routing', facts: { partition: index } });
}
