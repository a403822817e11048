// The columns of the lists of jobs.

import { h, pageHref } from "../dom.js";
import { count, time } from "../format.js";
import { excerpt, preview } from "../record.js";
import { flagIf, moment, relative, spaced } from "../values/words.js";
import { isRetry, stateOf } from "./job.js";

/** @typedef {import("./job.js").Job} Job */
/** @typedef {import("../views/refresh.js").Columns<Job>} Columns */

/** @type {Record<string, string | undefined>} */
export const REASONS = {
  rejected: "a worker rejected it",
  released: "its last attempt failed",
  lease_expired: "the lease of its last attempt expired",
};

/** @type {(title: string, of: (job: Job) => number | undefined) => Columns[number]} */
const timeColumn = (title, of) => ({ title, kind: "when", sort: (job) => of(job) ?? 0, cell: (job) => moment(of(job)) });

/** @type {(job: Job) => HTMLElement | string} */
const attempt = (job) => (isRetry(job) ? h("span", { class: "retry" }, `retry ${count((job.deliveries ?? 0) - Number(job.state === "leased"))}`) : "first");

/**
 * @param {Job} job
 * @returns {HTMLElement | string}
 */
function lastError({ error, reason }) {
  if (!error) return reason ? h("span", { class: "none" }, REASONS[reason] ?? spaced(reason)) : "";
  // Python names the exception in the last line. If that is indented, the server has cut the text.
  const last = error.trimEnd().lastIndexOf("\n") + 1;
  return excerpt(error, error.startsWith("Traceback (") && error[last] !== " " ? last : 0);
}

/** @type {(job: Job, text?: string) => HTMLElement | string} */
const content = ({ topic, omitted, value }, text) => (topic && !omitted ? preview(value, text) : h("span", { class: "none" }, spaced(omitted ?? "no record")));

/** @type {(job: Job) => HTMLElement | string} */
const due = ({ due_at }) => (due_at ? h("span", null, h("span", { class: "soft" }, time(due_at)), " ", relative(due_at)) : "–");

/** @type {Columns[number]} */
const KEY = { title: "Key", kind: "key", cell: ({ key }) => (key === null ? "–" : preview(key)) };
/** @type {Columns[number]} */
const VALUE = { title: "Value", kind: "content", cell: (job) => content(job) };
/** @type {Columns[number]} */
const ATTEMPT = { title: "Attempt", kind: "short", sort: (job) => job.deliveries ?? 0, cell: attempt };
/** @type {Columns[number]} */
const LAST_ERROR = { title: "Last error", kind: "error", cell: lastError };
/** @type {Columns[number]} */
const DUE = { ...timeColumn("Due", (job) => job.due_at), cell: ({ due_at }) => (due_at ? moment(due_at) : "now") };

/** @type {Record<string, Columns>} */
export const COLUMNS = {
  waiting: [KEY, VALUE, ATTEMPT, LAST_ERROR, DUE, timeColumn("Enqueued", (job) => job.timestamp)],
  scheduled: [KEY, VALUE, ATTEMPT, { ...DUE, kind: "due", cell: due }],
  leased: [KEY, VALUE, ATTEMPT, LAST_ERROR, timeColumn("Lease ends", (job) => job.due_at)],
  dead: [
    KEY,
    { title: "Error", kind: "error wide", cell: lastError },
    { ...VALUE, kind: "content minor" },
    timeColumn("Died", (job) => job.failed_at),
  ],
};

/**
 * @param {string} text that was searched for
 * @param {boolean} showsQueue
 * @returns {Columns}
 */
export function searchColumns(text, showsQueue) {
  /** @type {Columns[number]} */
  const queue = { title: "Queue", kind: "status", fixed: true, cell: (job) => h("a", { href: pageHref("queues", job.queue) }, job.queue) };
  return [
    KEY,
    { ...VALUE, cell: (job) => (job.error?.toLowerCase().includes(text.toLowerCase()) ? lastError(job) : content(job, text)), title: "Value or error" },
    ...(showsQueue ? [queue] : []),
    { title: "State", kind: "status", cell: (job) => flagIf(stateOf(job) === "dead", isRetry(job) ? `${job.state}, retry` : spaced(stateOf(job))) },
    { ...DUE, kind: "when minor", cell: (job) => (job.due_at && job.state !== "leased" ? moment(job.due_at) : "") },
  ];
}
