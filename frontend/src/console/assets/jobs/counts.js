// The description of a queue, and what it says about its jobs and workers.

/**
 * @typedef {{ topic: string, partition: number, start_offset: number, next_offset: number, high_watermark: number }} Partition
 * @typedef {object} Queue
 * @property {string} name
 * @property {string[]} topics
 * @property {Record<string, string>} config
 * @property {number} forgotten
 * @property {number} skipped
 * @property {number} cancelled
 * @property {number} discarded
 * @property {number} [retention_overdue_ms]
 * @property {boolean} paused
 * @property {number} [oldest_age_ms]
 * @property {string} status
 * @property {string} [dead_letters_stopped]
 * @property {string} [limited_by]
 * @property {Record<string, number>} counts
 * @property {{ acknowledged: number, dead_lettered: number, expired: number }} totals
 * @property {Partition[]} [partitions]
 */

/** The states in which jobs are counted and listed. */
export const STATES = [
  { state: "waiting", title: "Waiting" },
  { state: "scheduled", title: "Scheduled" },
  { state: "leased", title: "Leased" },
  { state: "dead", title: "Dead" },
];

/**
 * Whether jobs wait for room among the unfinished ones. The other limits are set on purpose.
 * @type {(queue: Queue) => boolean}
 */
export const isFull = (queue) => queue.limited_by === "queue.unfinished.max";

/**
 * Carnax records the redrives of a queue in a second one, whose waiting jobs are the dead letters. Returns the name of the first.
 * @type {(name: string) => string | undefined}
 */
export const redrivenQueue = (name) => /^(.+)\.redrive$/s.exec(name)?.[1];

/**
 * @param {Queue[]} queues
 * @param {Set<string>} earlier the names on previous pages, to which these are added
 * @returns {Queue[]}
 */
export function withoutRedriveQueues(queues, earlier) {
  for (const { name } of queues) earlier.add(name);
  return queues.filter(({ name }) => !earlier.has(redrivenQueue(name) ?? ""));
}

/**
 * Whether jobs wait, and none is delivered. An empty queue without workers is normal, for example with Lambda functions.
 * @type {(queue: Queue) => boolean}
 */
export const isStalled = (queue) => ["paused", "no_workers"].includes(queue.status) && queue.counts.waiting > 0 && !redrivenQueue(queue.name);
