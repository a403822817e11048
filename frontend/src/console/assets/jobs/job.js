// Reads jobs: one by its id, or a page of those in a state.

import { get } from "../api.js";
import { normalized } from "../record.js";
import { decodeValues } from "../values/decoded.js";

/** Jobs whose offsets are this close are decoded with one request. */
const DECODED_OFFSETS = 128;

/**
 * A job has no topic and no content if its record is gone.
 * @typedef {{ queue: string, state: string, id: string, letter_id?: string, topic: string }} Identity
 * @typedef {{ deliveries?: number, due_at?: number, failed_at?: number, reason?: string, error?: string, omitted?: string }} History
 * @typedef {import("../values/bytes.js").StoredRecord & Identity & History} Job
 */

/** @type {(job: Job) => string} */
export const keyOf = (job) => `${job.queue} ${job.id}`;

/**
 * A job whose dead letter is still listed counts as dead.
 * @type {(job: Job) => string}
 */
export const stateOf = ({ state, letter_id }) => (state === "dead_lettered" && letter_id ? "dead" : state);

/** @type {(job: Job) => boolean} */
export const isRetry = ({ state, deliveries = 0 }) => deliveries > (state === "leased" ? 1 : 0) && ["waiting", "scheduled", "leased"].includes(state);

/**
 * @param {string} queue
 * @param {string} id
 * @param {AbortSignal} signal
 * @returns {Promise<Job>}
 */
export async function readJob(queue, id, signal) {
  const message = await get(["queues", queue, "messages", id], { encoding: "base64" }, signal);
  return { ...message, ...normalized(message), queue };
}

/**
 * @param {string} queue
 * @param {Record<string, string | number | null | undefined>} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ jobs: Job[], after?: string }>}
 */
export async function readPage(queue, query, signal) {
  const { messages, next_after } = await get(["queues", queue, "messages"], { ...query, encoding: "base64" }, signal);
  return { jobs: messages.map((/** @type {any} */ message) => ({ queue, state: query.state, ...normalized(message) })), after: next_after };
}

/**
 * Replaces keys and values that have a schema by their JSON. After a failure, they stay as they are stored.
 * @param {Job[]} jobs
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export async function decodeJobs(jobs, signal) {
  /** @type {Map<string, Job[]>} */
  const groups = new Map();
  for (const job of jobs.filter(({ topic }) => topic).sort((a, b) => a.offset - b.offset)) {
    const name = `${job.queue} ${job.topic} ${Math.floor(job.offset / DECODED_OFFSETS)}`;
    groups.set(name, [...(groups.get(name) ?? []), job]);
  }
  for (const group of groups.values()) await decodeValues(group[0].topic, group, signal).catch(() => {});
}
