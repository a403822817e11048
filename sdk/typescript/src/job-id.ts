/** The job ids of the records of an append. If the server has not told enough, reading them throws. */
export interface JobIds {
  /** The id of the only record. Throws if there are several. */
  readonly id: string;
  /** One for each record, in the order of the call. */
  readonly ids: readonly string[];
}

/** Where a record was sent. */
export interface Destination {
  topic: string;
  partition: number | undefined;
}

/** The offsets that a partition has assigned. */
export interface OffsetRange {
  topic: string;
  topicId: string;
  partition: number;
  baseOffset: number;
}

export function jobId(topicId: string, partition: number, offset: number): string {
  return `${topicId}-${partition}-${offset}`;
}

/** Undefined unless the partition of each record is certain: it names one, or its topic has only one range. */
export function deriveIds(records: readonly Destination[], ranges: readonly OffsetRange[]): string[] | undefined {
  const byTopic = new Map<string, Map<number | undefined, OffsetRange>>();
  for (const range of ranges) {
    const partitions = byTopic.get(range.topic) ?? new Map<number | undefined, OffsetRange>();
    byTopic.set(range.topic, partitions.set(range.partition, { ...range }));
  }
  const ids = [];
  for (const { topic, partition } of records) {
    const partitions = byTopic.get(topic);
    const range = partitions?.size === 1 ? [...partitions.values()][0] : partitions?.get(partition);
    if (!range) return undefined;
    ids.push(jobId(range.topicId, range.partition, range.baseOffset++));
  }
  return ids;
}

/** The properties are not enumerable: a result can always be copied, printed and compared. */
export function withIds<R extends object>(result: R, ids: readonly string[] | undefined): R & JobIds {
  const all = (): readonly string[] => {
    if (ids) return ids;
    throw new Error('the records are stored, but their ids are unknown: the topic has grown');
  };
  const only = (): string | undefined => {
    if (all().length !== 1) throw new RangeError(`the append has ${all().length} records: use ids`);
    return all()[0];
  };
  return Object.defineProperties(result, { id: { get: only }, ids: { get: all } }) as R & JobIds;
}
