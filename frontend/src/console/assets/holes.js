// Counts records by their offsets, without the holes that the cluster knows. The rule is that of `crates/core/src/holes.rs`.

import { get } from "./api.js";

/**
 * @typedef {{ from: number, to: number, empty: number }} HoleSpan
 * @typedef {{ partition: number, log_start_offset: number, high_watermark: number, holes: HoleSpan[] }} Bounds
 */

/**
 * Describes a topic, and adds its `holes` to each partition.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
export async function topicWithHoles(name, signal) {
  const topic = await get(["topics", name], { counts: true }, signal);
  for (const bounds of topic.partition_offsets) bounds.holes = topic.counts[bounds.partition].holes ?? [];
  return topic;
}

/**
 * The number of records from one offset to another; never too low.
 * @param {Bounds} bounds
 * @param {number} start
 * @param {number} end
 * @returns {number}
 */
export function countRecords(bounds, start = bounds.log_start_offset, end = bounds.high_watermark) {
  let records = Math.max(0, end - start);
  for (const { from, to, empty } of bounds.holes) {
    const between = to - from - empty;
    records -= Math.max(0, Math.min(to, end) - Math.max(from, start) - between);
  }
  return records;
}

/**
 * The offset of the first of the last `count` records before an offset; the log start if there are fewer.
 * @param {Bounds} bounds
 * @param {number} count
 * @param {number} end
 * @returns {number}
 */
export function startOfLast(bounds, count, end = bounds.high_watermark) {
  let low = 0;
  let high = Math.max(0, end - bounds.log_start_offset);
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    if (countRecords(bounds, end - middle, end) >= count) high = middle;
    else low = middle + 1;
  }
  return end - low;
}

/** Counts the records that were appended to each partition since it was first seen. */
export class Appends {
  /** @type {Map<string, { end: number, total: number }>} */
  #seen = new Map();

  /**
   * @param {string} topicId
   * @param {Bounds} bounds
   * @returns {number}
   */
  total(topicId, bounds) {
    const key = `${topicId} ${bounds.partition}`;
    const last = this.#seen.get(key);
    const total = last ? last.total + countRecords(bounds, last.end) : 0;
    this.#seen.set(key, { end: bounds.high_watermark, total });
    return total;
  }
}
