// Keeps the data of a page current, or says how old it is.

import { failure, h, repeat } from "../dom.js";
import { time } from "../format.js";

const REFRESH_INTERVAL = 2_000;

/** @typedef {{ main: HTMLElement, name: string, query: URLSearchParams, signal: AbortSignal }} Page */
/** @typedef {{ head?: boolean, fixed?: boolean, number?: boolean, untitled?: boolean, kind?: string }} Layout */
/** @template Row @typedef {(Layout & { title: string, cell: (row: Row) => string | Node, sort?: false | ((row: Row) => number) })[]} Columns */

/** @type {{ signal: AbortSignal, reload: () => Promise<void> } | null} */
let current = null;

/**
 * @param {AbortSignal} signal of the page
 * @param {() => Promise<void>} reload
 */
export function reloadWith(signal, reload) {
  if (!signal.aborted) current = { signal, reload };
}

/**
 * Shows the effect of an action on the open page, which reports a failure of this itself.
 * @returns {Promise<void>}
 */
export async function reloadPage() {
  if (current && !current.signal.aborted) await current.reload();
}

/**
 * Shows content after its first update, and updates it until the page is left.
 * @param {Pick<Page, "main" | "signal">} page
 * @param {(HTMLElement | null)[]} content
 * @param {(reveal: () => void) => Promise<void>} update can reveal the content before it has all details
 * @param {number} [interval]
 * @returns {Promise<void>}
 */
export async function keepCurrent({ main, signal }, content, update, interval = REFRESH_INTERVAL) {
  const problem = h("div", null, h("p", { class: "waiting" }, "Loading…"));
  const loaded = h("div", { hidden: true }, content);
  main.append(problem, loaded);

  let updated = 0;
  const reveal = () => {
    if (loaded.hidden) problem.replaceChildren();
    loaded.hidden = false;
    updated = Date.now();
  };
  const refresh = inTurn(async () => {
    await update(reveal);
    reveal();
    problem.replaceChildren();
  });
  const failed = (/** @type {Error & { status?: number } | null} */ error) => {
    if (!error) return;
    if (error.status === 404) loaded.hidden = true;
    problem.replaceChildren(staleFailure(error, loaded.hidden ? 0 : updated));
  };

  reloadWith(signal, () => refresh().catch(failed));
  await repeat(interval, signal, refresh, failed);
}

/**
 * @param {Error} error of a refresh
 * @param {number} updated when the data on the page was read; 0 if there is none
 * @returns {HTMLElement}
 */
export function staleFailure(error, updated) {
  const element = failure(error);
  if (updated > 0) element.append(h("p", null, `The page shows the state of ${time(updated)}.`));
  return element;
}

/** Data that is too costly to read periodically. It is read again after each action and on request, and shows its age. */
export class Snapshot {
  /**
   * @param {AbortSignal} signal
   * @param {() => Promise<unknown>} load returns false if it has kept the old data, and says why itself
   */
  constructor(signal, load) {
    const age = h("span", null);
    const problem = h("div", null);
    /** Rejects if the data cannot be read. */
    this.refresh = inTurn(async () => {
      const started = Date.now();
      if ((await load()) !== false) age.textContent = `As of ${time(started)}`;
      problem.replaceChildren();
    });
    const reload = () => this.refresh().catch((error) => problem.replaceChildren(failure(error)));
    /** @type {HTMLElement} */
    this.element = h("div", { class: "age" }, h("p", null, age, h("button", { type: "button", click: reload }, "Refresh")), problem);
    reloadWith(signal, reload);
  }
}

/**
 * @param {AbortSignal} signal
 * @param {() => Promise<unknown>} load
 * @returns {Promise<HTMLElement>} the element of a `Snapshot`, after its first load
 */
export async function snapshot(signal, load) {
  const { refresh, element } = new Snapshot(signal, load);
  await refresh();
  return element;
}

/**
 * An older response must not replace a newer one, so each call waits for the previous one.
 * @param {() => Promise<void>} task
 * @returns {() => Promise<void>}
 */
function inTurn(task) {
  let last = Promise.resolve();
  return () => (last = last.then(task, task));
}

/**
 * The link to the page of a list that follows a name, if there is one.
 * @param {string} section
 * @param {string | undefined} after
 * @returns {HTMLElement[]}
 */
export function nextPage(section, after) {
  return after ? [h("a", { href: `#/${section}?${new URLSearchParams({ after })}` }, "Next page")] : [];
}
