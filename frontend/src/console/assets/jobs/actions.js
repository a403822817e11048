// Cancels, reschedules, discards and redrives jobs, and says what became of each.

import { call, path } from "../api.js";
import { Outcome, announce, failure, field, h } from "../dom.js";
import { count, counted, time } from "../format.js";
import { preview } from "../record.js";
import { spaced } from "../values/words.js";
import { ask } from "../views/dialogs.js";
import { stateOf } from "./job.js";

/** Maximum number of jobs that a result names. */
const NOTES_MAX = 50;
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
/** @typedef {{ text: string, notes: string[] }} Report The notes name the jobs for which the action has not worked. */
/** @typedef {(jobs: Job[], signal: AbortSignal) => Promise<Report | null>} Run Returns null if the user declines. */
/** @typedef {{ label: string, states: string[], run: Run }} Action */

/** @type {Action[]} */
export const ACTIONS = [
  { label: "Run now", states: ["waiting", "scheduled"], run: runNow },
  { label: "Run at…", states: ["waiting", "scheduled"], run: runAt },
  { label: "Cancel…", states: ["waiting", "scheduled", "leased"], run: cancel },
  { label: "Redrive", states: ["dead"], run: redrive },
  { label: "Discard…", states: ["dead"], run: discard },
];

/** @type {(job: Job) => Action[]} */
export const actionsOf = (job) => ACTIONS.filter(({ states }) => states.includes(stateOf(job)));

/** The buttons of a page, and the result of the last action. */
export class Actions {
  outcome = new Outcome();
  #isBusy = false;
  #signal;
  #reload;

  /**
   * @param {AbortSignal} signal
   * @param {(changed: Job[]) => Promise<void>} reload is called after an action
   */
  constructor(signal, reload) {
    this.#signal = signal;
    this.#reload = reload;
    this.outcome.element.tabIndex = -1;
  }

  /**
   * @param {Action} action
   * @param {() => Job[]} selected the action skips those in other states
   * @returns {HTMLElement}
   */
  button({ label, states, run }, selected) {
    const click = () => {
      const jobs = selected().filter((job) => states.includes(stateOf(job)));
      if (jobs.length > 0) this.#perform(jobs, () => run(jobs, this.#signal));
    };
    return h("button", { type: "button", click }, label);
  }

  /**
   * @param {string} queue
   * @param {() => number | undefined} dead their current number
   * @returns {HTMLElement}
   */
  redriveAllButton(queue, dead) {
    const run = async () => {
      const content = [
        h("p", null, "All dead jobs of the queue are delivered again, also those on other pages. ", h("strong", null, `It has ${counted(dead(), "dead job", "dead jobs")}.`)),
        h("p", null, "Dead letters are appended to their original topics, so other queues and consumers get them too."),
      ];
      const isConfirmed = await ask({ title: "Redrive all dead jobs?", content, button: "Redrive all", isHarmless: true, action: async () => {} });
      const progress = (/** @type {string} */ text) => this.outcome.element.replaceChildren(h("p", { class: "state" }, text));
      return isConfirmed ? sendBack([[queue, { all: true }]], this.#signal, progress) : null;
    };
    return h("button", { type: "button", click: () => this.#perform([], run) }, "Redrive all…");
  }

  /**
   * @param {Job[]} jobs
   * @param {() => Promise<Report | null>} run
   * @returns {Promise<void>}
   */
  async #perform(jobs, run) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.outcome.clear();
    try {
      const report = await run();
      if (!report) return;
      const problem = await this.#reload(jobs).then(() => null, failure);
      this.#show(report);
      if (problem) this.outcome.element.append(problem);
    } catch (error) {
      // A long redrive keeps its progress on the page.
      this.outcome.element.append(failure(error));
    } finally {
      this.#isBusy = false;
      if (this.outcome.element.hasChildNodes()) this.outcome.element.scrollIntoView({ block: "nearest" });
      // The button may have left the page with its job.
      if (document.activeElement === document.body || document.activeElement?.closest("[hidden]")) this.outcome.element.focus({ preventScroll: true });
    }
  }

  /** @param {Report} report */
  #show({ text, notes }) {
    if (notes.length === 0) return this.outcome.succeeded(text);
    const shown = notes.length > NOTES_MAX ? [...notes.slice(0, NOTES_MAX), `and ${count(notes.length - NOTES_MAX)} more`] : notes;
    this.outcome.element.replaceChildren(h("div", { class: "notice" }, h("p", null, text), h("ul", null, shown.map((note) => h("li", null, note)))));
    announce(text);
  }
}

/** @type {(number: number) => string} */
const jobsWere = (number) => counted(number, "job was", "jobs were");

/** @type {(jobs: Job[]) => string} */
const these = ({ length }) => (length === 1 ? "this job" : `${count(length)} jobs`);

/** @type {(jobs: Job[]) => [string, Job[]][]} */
const byQueue = (jobs) => [...new Set(jobs.map(({ queue }) => queue))].map((queue) => [queue, jobs.filter((job) => job.queue === queue)]);

/**
 * Names a single job in a question, because the list is hidden behind it.
 * @type {(jobs: Job[]) => HTMLElement | null}
 */
const named = ([job, other]) => (other ? null : h("p", { class: "subject" }, job.key ? [preview(job.key), " "] : null, preview(job.value)));

/**
 * @param {Job[]} jobs
 * @param {{ route: string, body?: object, wanted: string[], done: string }} change with the states that mean success, and their wording
 * @returns {Promise<Report>}
 */
async function apply(jobs, { route, body, wanted, done }) {
  /** @type {{ id: string, state: string }[]} */
  const results = [];
  const failures = await inEachQueue(byQueue(jobs), async (queue, own) => {
    const ids = own.map(({ id, letter_id }) => letter_id ?? id);
    results.push(...(await call("POST", path(["queues", queue, route], null), { body: { ...body, ids } })).results);
  });
  const others = results.filter(({ state }) => !wanted.includes(state));
  const notes = [...failures, ...others.map(({ id, state }) => `${id} is ${spaced(state)}. ${MEANINGS[state] ?? ""}`)];
  if (notes.length === 0) return { text: `${jobsWere(jobs.length)} ${done}.`, notes };
  const worked = results.length - others.length;
  return { text: jobs.length === 1 ? `The job was not ${done}.` : `${count(worked)} of ${jobsWere(jobs.length)} ${done}.`, notes };
}

/**
 * With several queues, a failure becomes a note, so that the result still shows what has happened in the others.
 * @template Part
 * @param {[string, Part][]} parts with their queues
 * @param {(queue: string, part: Part) => Promise<void>} change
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

/**
 * @param {Omit<import("../views/dialogs.js").Question, "action">} question
 * @param {() => Promise<Report>} action
 * @returns {Promise<Report | null>}
 */
async function confirmed(question, action) {
  let report = null;
  await ask({ ...question, action: async () => (report = await action()) });
  return report;
}

/** @type {Run} */
function cancel(jobs) {
  const effect = "This queue never delivers a cancelled job. A worker that already has it is not stopped at once, but cannot acknowledge it.";
  const question = { title: `Cancel ${these(jobs)}?`, content: [named(jobs), h("p", null, effect)], button: `Cancel ${these(jobs)}` };
  return confirmed(question, () => apply(jobs, { route: "cancel", wanted: ["cancelled"], done: "cancelled in time" }));
}

/** @type {Run} */
function discard(jobs) {
  const effect = "A discarded job cannot be redriven. Its record stays in its topic.";
  const question = { title: `Discard ${these(jobs)}?`, content: [named(jobs), h("p", null, effect)], button: `Discard ${these(jobs)}` };
  return confirmed(question, () => apply(jobs, { route: "discard", wanted: ["discarded"], done: "discarded" }));
}

/** @type {Run} */
function runNow(jobs) {
  return apply(jobs, { route: "reschedule", wanted: ["waiting", "scheduled"], done: "rescheduled to run now" });
}

/** @type {Run} */
function runAt(jobs) {
  const input = h("input", { type: "datetime-local", step: "1", required: true });
  const content = [named(jobs), field("Delivery time", input, "In the time zone of this browser, at most 366 days ahead.")];
  return confirmed({ title: `Reschedule ${these(jobs)}`, content, button: "Reschedule", isHarmless: true }, () => {
    const deliver_at = new Date(input.value).getTime();
    return apply(jobs, { route: "reschedule", body: { deliver_at }, wanted: ["waiting", "scheduled"], done: `rescheduled to ${time(deliver_at)}` });
  });
}

/**
 * Names the jobs by their positions, which every feature level accepts, unless the position may not be that of the dead letter.
 * @type {Run}
 */
function redrive(jobs, signal) {
  /** @type {(job: Job) => object} */
  const position = ({ topic, partition, offset }) => ({ topic, partition, offset });
  /** @type {(own: Job[]) => object} */
  const selection = (own) => (own.some((job) => job.letter_id) ? { ids: own.map((job) => job.letter_id ?? job.id) } : { messages: own.map(position) });
  return sendBack(byQueue(jobs).map(([queue, own]) => [queue, selection(own)]), signal, () => {});
}

/**
 * @param {[string, object][]} selections with their queues
 * @param {AbortSignal} signal
 * @param {(text: string) => void} progress
 * @returns {Promise<Report>}
 */
async function sendBack(selections, signal, progress) {
  /** @type {string[]} */
  const notes = [];
  let sent = 0;
  const failures = await inEachQueue(selections, async (queue, selection) => {
    for (let more = true, after; more; ) {
      const result = await call("POST", path(["queues", queue, "redrive"], null), { body: { ...selection, after }, headers: {}, signal });
      [sent, more, after] = [sent + result.redriven, result.more, result.next_after];
      for (const it of result.skipped) notes.push(`Skipped ${it.topic}/${it.partition} at ${it.offset}: ${it.reason}`);
      progress(`${jobsWere(sent)} sent back so far.`);
    }
  });
  return { text: `${jobsWere(sent)} sent back.`, notes: [...failures, ...notes] };
}
