// A part of the overview: the few rows of a long list that matter most.

import { get } from "../api.js";
import { Table, failure, h, pageHref, repeat } from "../dom.js";
import { count, time } from "../format.js";
import { unlessHidden } from "../views/visibility.js";

export const REFRESH_INTERVAL = 5_000;
const ROWS_MAX = 5;
const PAGE_SIZE = 1_000;

/**
 * @template Row
 * @typedef {object} Panel
 * @property {"queues" | "groups" | "tables" | "topics"} list its name in the API and in the console
 * @property {string} title
 * @property {import("../views/refresh.js").Columns<Row>} columns
 * @property {(row: Row) => string} name
 * @property {string} empty
 * @property {number} pagesMax unless the user asks for all
 * @property {(rows: Row[]) => Promise<Row[]> | Row[]} rank returns the rows to show, the most important first
 * @property {(rows: Row[]) => HTMLElement | string} summary
 */

/**
 * @template Row
 * @param {Panel<Row>} panel
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function panel({ list, title, columns, name, empty, pagesMax, rank, summary }, signal) {
  const table = new Table(title, columns.map((column) => ({ ...column, sort: false })), name, unlessHidden(list, empty));
  const [state, problem, note] = [h("p", { class: "state" }, "Loading…"), h("div", null), h("span", null)];
  const all = h("button", { type: "button", click: () => start(Infinity, REFRESH_INTERVAL * 12) }, `Check all ${list}`);
  const rest = h("p", { class: "bar hint", hidden: true }, note, all);
  table.element.hidden = true;

  let updated = 0;
  let running = new AbortController();
  /** @type {(pages: number, interval: number) => void} */
  const start = (pages, interval) => {
    running.abort();
    running = new AbortController();
    const either = AbortSignal.any([signal, running.signal]);
    const refresh = async () => {
      const { rows, isCut } = await readPages(list, pages, either);
      table.update((await rank(rows)).slice(0, ROWS_MAX));
      table.element.hidden = false;
      state.replaceChildren(rows.length > 0 ? summary(rows) : "");
      note.textContent = `Only the first ${count(rows.length)} by name were checked.`;
      rest.hidden = !isCut;
      updated = Date.now();
    };
    repeat(interval, either, refresh, (/** @type {Error | null} */ error) => {
      problem.replaceChildren(...(error ? [failure(error)] : []));
      if (error) state.textContent = table.element.hidden ? "" : `As of ${time(updated)}`;
    });
  };
  start(pagesMax, REFRESH_INTERVAL);

  const head = h("div", { class: "panel-head" }, h("h2", null, title), state, h("a", { href: pageHref(list) }, `All ${list}`));
  return h("section", { class: "panel", id: list }, head, problem, table.element, rest);
}

/**
 * @param {string} list
 * @param {number} pagesMax
 * @param {AbortSignal} signal
 * @returns {Promise<{ rows: any[], isCut: boolean }>}
 */
async function readPages(list, pagesMax, signal) {
  const rows = [];
  for (let pages = 1, after = null; ; pages += 1) {
    const page = await get([list], { after, limit: PAGE_SIZE }, signal);
    rows.push(...page[list]);
    after = page.next_after;
    if (!after || pages >= pagesMax) return { rows, isCut: Boolean(after) };
  }
}
