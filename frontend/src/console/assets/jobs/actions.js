// Cancels, reschedules, discards and redrives jobs, and says what became of each.

import { actionButton, ask } from "../actions/action.js";
import { path } from "../api.js";
import { h } from "../dom.js";
import { count, counted, time } from "../format.js";
import { preview } from "../record.js";
import { spaced } from "../values/words.js";
import { timeField, timeInput } from "../views/inputs.js";
import { stateOf } from "./job.js";

/** @type {Record<string, string | undefined>} */
export const MEANINGS = {
  waiting: "It is waiting for a worker.",
  scheduled: "It is not due yet.",
  leased: "A worker has it.",
  dead: "It was rejected, or has no attempts left.",
  uncommitted: "It is in an open transaction.",
  done: "A worker has acknowledged it.",
  cancelled: "No worker had it when it was cancelled.",
  interrupted: "It was cancelled while a worker had it. It is not delivered again, but the worker may have done the work.",
  dead_lettered: "It died, and was copied to the dead-letter topic.",
  discarded: "It was dead, and was discarded, or removed by retention or a limit.",
  finished: "It has already left the queue.",
};

/** @typedef {import("./job.js").Job} Job */
/** @typedef {import("../actions/action.js").Send} Send */
/** @typedef {import("../actions/action.js").Result} Result */
/** @typedef {(send: Send, jobs: Job[]) => Promise<Result>} Change */
/** @typedef {{ title: string, content: (Node | null)[], button: string, isHarmless?: boolean, change: Change }} Question */
/** @typedef {{ label: string, states: string[] } & ({ change: Change } | { question: (jobs: Job[]) => Question })} Action */

/** @type {Action[]} */
export const ACTIONS = [
  { label: "Run now", states: ["waiting", "scheduled"], change: runNow },
  { label: "Run at…", states: ["waiting", "scheduled"], question: runAt },
  { label: "Cancel…", states: ["waiting", "scheduled", "leased"], question: cancel },
  { label: "Redrive", states: ["dead"], change: redrive },
  { label: "Discard…", states: ["dead"], question: discard },
];

/** @type {(job: Job) => Action[]} */
export const actionsOf = (job) => ACTIONS.filter(({ states }) => states.includes(stateOf(job)));

/**
 * @param {Action} action
 * @param {() => Job[]} selected the action skips those in other states
 * @param {(jobs: Job[]) => void} [changed] is called before the page reloads
 * @returns {HTMLElement}
 */
export function jobButton(action, selected, changed) {
  const button = actionButton(action.label, async (send) => {
    const jobs = selected().filter((job) => action.states.includes(stateOf(job)));
    /** @type {(change: Change) => (send: Send) => Promise<Result>} */
    const run = (change) => async (send) => {
      const result = await change(send, jobs);
      changed?.(jobs);
      return result;
    };
    if ("change" in action) return run(action.change)(send);

    // The question replaces the details of the job.
    button.closest("dialog")?.close();
    const { change, ...question } = action.question(jobs);
    ask({ ...question, run: run(change) });
  });
  return button;
}

/**
 * @param {string} queue
 * @param {() => number | undefined} dead their current number
 * @param {AbortSignal} signal leaving the page stops a long redrive
 * @returns {HTMLElement}
 */
export function redriveAllButton(queue, dead, signal) {
  const click = () => {
    const progress = h("p", { class: "state", role: "status" }, "\u00a0");
    const extent = "All dead jobs of the queue are delivered again, also those on other pages and those that die before you confirm. ";
    const content = [
      h("p", null, extent, h("strong", null, `It has ${counted(dead(), "dead job", "dead jobs")}.`)),
      h("p", null, "Dead letters are appended to their original topics, so other queues and consumers get them too."),
      progress,
    ];
    const run = async (/** @type {Send} */ send) => {
      const total = { sent: 0, notes: [] };
      await sendBack(send, queue, { all: true }, total, () => {
        progress.textContent = `${jobsWere(total.sent)} sent back so far.`;
        return !signal.aborted;
      });
      return { text: `${jobsWere(total.sent)} sent back.`, notes: total.notes, isUnexpected: total.sent === 0 };
    };
    ask({ title: "Redrive all dead jobs?", content, button: "Redrive all", isHarmless: true, run });
  };
  return h("button", { type: "button", click }, "Redrive all…");
}

/** @type {(number: number) => string} */
const jobsWere = (number) => counted(number, "job was", "jobs were");

/** @type {(jobs: Job[]) => string} */
const these = ({ length }) => (length === 1 ? "this job" : `${count(length)} jobs`);

/** @type {(jobs: Job[]) => [string, Job[]][]} */
const byQueue = (jobs) => [...new Set(jobs.map(({ queue }) => queue))].map((queue) => [queue, jobs.filter((job) => job.queue === queue)]);

/** @type {(jobs: Job[]) => string[]} */
const idsOf = (jobs) => jobs.map(({ id, letter_id }) => letter_id ?? id);

/**
 * Names a single job in a question, because the list is hidden behind it.
 * @type {(jobs: Job[]) => HTMLElement | null}
 */
const named = ([job, other]) => (other ? null : h("p", { class: "subject" }, job.key ? [preview(job.key), " "] : null, preview(job.value)));

/**
 * @param {Send} send
 * @param {Job[]} jobs
 * @param {{ route: string, body?: object, wanted: string[], done: string }} change with the states that mean success, and their wording
 * @returns {Promise<Result>}
 */
async function apply(send, jobs, { route, body, wanted, done }) {
  /** @type {{ id: string, state: string }[]} */
  const results = [];
  const failures = await inEachQueue(byQueue(jobs), async (queue, own) => {
    const response = await send("POST", path(["queues", queue, route], null), { body: { ...body, ids: idsOf(own) } });
    results.push(...response.body.results);
  });
  const others = results.filter(({ state }) => !wanted.includes(state));
  const notes = [...failures, ...others.map(({ id, state }) => `${id} is ${spaced(state)}. ${MEANINGS[state] ?? ""}`)];
  if (notes.length === 0) return { text: `${jobsWere(jobs.length)} ${done}.`, notes };
  const worked = results.length - others.length;
  return { text: jobs.length === 1 ? `The job was not ${done}.` : `${count(worked)} of ${jobsWere(jobs.length)} ${done}.`, notes };
}

/**
 * With several queues, a failure becomes a note, so that the result still shows what has happened in the others.
 * @param {[string, Job[]][]} parts with their queues
 * @param {(queue: string, part: Job[]) => Promise<void>} change
 * @returns {Promise<string[]>}
 */
async function inEachQueue(parts, change) {
  /** @type {string[]} */
  const notes = [];
  for (const [queue, part] of parts) {
    await change(queue, part).catch((error) => {
      if (parts.length === 1) throw error;
      notes.push(`The request for ${queue} has failed: ${error.message}`);
    });
  }
  return notes;
}

/** @type {(jobs: Job[]) => Question} */
function cancel(jobs) {
  const effect = "This queue never delivers a cancelled job. A worker that already has it is not stopped at once, but cannot acknowledge it.";
  /** @type {Change} */
  const change = (send) => apply(send, jobs, { route: "cancel", wanted: ["cancelled"], done: "cancelled in time" });
  return { title: `Cancel ${these(jobs)}?`, content: [named(jobs), h("p", null, effect)], button: `Cancel ${these(jobs)}`, change };
}

/** @type {(jobs: Job[]) => Question} */
function discard(jobs) {
  const effect = "A discarded job cannot be redriven. Its record stays in its topic.";
  /** @type {Change} */
  const change = (send) => apply(send, jobs, { route: "discard", wanted: ["discarded"], done: "discarded" });
  return { title: `Discard ${these(jobs)}?`, content: [named(jobs), h("p", null, effect)], button: `Discard ${these(jobs)}`, change };
}

/** @type {Change} */
function runNow(send, jobs) {
  return apply(send, jobs, { route: "reschedule", wanted: ["waiting", "scheduled"], done: "rescheduled to run now" });
}

/** @type {(jobs: Job[]) => Question} */
function runAt(jobs) {
  const input = timeInput({ required: true });
  /** @type {Change} */
  const change = (send) => {
    const deliver_at = new Date(input.value).getTime();
    return apply(send, jobs, { route: "reschedule", body: { deliver_at }, wanted: ["waiting", "scheduled"], done: `rescheduled to ${time(deliver_at)}` });
  };
  const content = [named(jobs), timeField("Delivery time", input, "At most 366 days ahead.")];
  return { title: `Reschedule ${these(jobs)}`, content, button: "Reschedule", isHarmless: true, change };
}

/** @type {Change} */
async function redrive(send, jobs) {
  const total = { sent: 0, notes: [] };
  const failures = await inEachQueue(byQueue(jobs), (queue, own) => sendBack(send, queue, { ids: idsOf(own) }, total, () => true));
  const notes = [...failures, ...total.notes];
  if (total.sent === jobs.length) return { text: `${jobsWere(total.sent)} sent back.`, notes };

  const text = jobs.length === 1 ? "The job was not sent back." : `${count(total.sent)} of ${jobsWere(jobs.length)} sent back.`;
  return { text, notes: notes.length > 0 ? notes : ["A job that is no longer dead is not sent back again."] };
}

/**
 * @param {Send} send
 * @param {string} queue
 * @param {object} selection
 * @param {{ sent: number, notes: string[] }} total is increased
 * @param {() => boolean} mayContinue is asked after each request
 * @returns {Promise<void>}
 */
async function sendBack(send, queue, selection, total, mayContinue) {
  for (let after; ; ) {
    const { body } = await send("POST", path(["queues", queue, "redrive"], null), { body: { ...selection, after } });
    total.sent += body.redriven;
    for (const it of body.skipped) total.notes.push(`Skipped ${it.topic}/${it.partition} at ${it.offset}: ${it.reason}`);
    if (!body.more) return;
    if (!mayContinue()) return void total.notes.push("The others are still dead, because the page was left.");
    after = body.next_after;
  }
}
