// A list of jobs with one line for each, and the actions on one job or on those that are selected.

import { Table, checkbox, dialog, h, repeat } from "../dom.js";
import { count } from "../format.js";
import { rowButton } from "../views/dialogs.js";
import { ACTIONS, actionsOf, jobButton } from "./actions.js";
import { details } from "./details.js";
import { decodeJobs, keyOf, stateOf } from "./job.js";

/** Relative times are updated this often. */
const CLOCK_INTERVAL = 5_000;

/** @typedef {import("./job.js").Job} Job */

export class JobTable {
  /** @type {Map<string, Job>} */
  #jobs = new Map();
  /** @type {WeakSet<Job>} */
  #decoded = new WeakSet();
  #all = h("input", { type: "checkbox", change: () => this.#select(this.#all.checked) });
  #selection = h("span", { class: "soft" });
  #buttons;
  #changed;
  #signal;
  #table;

  /**
   * @param {import("./columns.js").Columns} columns
   * @param {AbortSignal} signal
   * @param {(jobs: Job[]) => void} [changed] is called after an action, before the page reloads
   */
  constructor(columns, signal, changed) {
    this.#signal = signal;
    this.#changed = (/** @type {Job[]} */ jobs) => {
      changed?.(jobs);
      const keys = new Set(jobs.map(keyOf));
      for (const box of this.#table.body.querySelectorAll("input")) box.checked &&= !keys.has(box.value);
      this.#showSelection();
    };
    this.#buttons = new Map(ACTIONS.map((action) => [action, jobButton(action, () => this.#selected(), this.#changed)]));
    /** @type {import("./columns.js").Columns} */
    const all = [
      { title: "Selected", kind: "select", untitled: true, fixed: true, cell: (job) => h("input", { type: "checkbox", value: keyOf(job), "aria-label": `Select ${job.id}` }) },
      { title: "Job", kind: "id", head: true, fixed: true, cell: (job) => this.#opener(job) },
      ...columns,
      { title: "Action", kind: "action", untitled: true, cell: (job) => this.#quickAction(job) },
    ];
    this.#table = new Table("Jobs", all, keyOf, "");
    this.#table.table.classList.add("jobs");
    this.#table.body.addEventListener("change", () => this.#showSelection());
    this.#table.body.addEventListener("click", openRow);
    this.#table.body.addEventListener("keydown", moveFocus);
    /** @type {HTMLElement} */
    this.bar = h("div", { class: "bar list-tools selection", hidden: true }, checkbox("Select all", this.#all), this.#selection, [...this.#buttons.values()]);
    /** @type {HTMLElement} */
    this.element = h("div", null, this.bar, this.#table.element);
    this.#table.element.hidden = true;
    repeat(CLOCK_INTERVAL, signal, async () => this.#draw(), () => {});
  }

  /**
   * @param {Job[]} jobs
   * @param {string | (() => Promise<string>)} empty is shown if there are none
   */
  show(jobs, empty) {
    this.#jobs = new Map(jobs.map((job) => [keyOf(job), job]));
    this.#table.empty = empty;
    this.#table.element.hidden = false;
    this.bar.hidden = jobs.length === 0;
    this.#draw();
    this.#showSelection();
    const fresh = jobs.filter((job) => !this.#decoded.has(job));
    for (const job of fresh) this.#decoded.add(job);
    if (fresh.length > 0) decodeJobs(fresh, this.#signal).then(() => this.#draw());
  }

  /** @param {boolean} isSelected */
  #select(isSelected) {
    for (const box of this.#table.body.querySelectorAll("input")) box.checked = isSelected;
    this.#showSelection();
  }

  #draw() {
    this.#table.update([...this.#jobs.values()]);
  }

  /** @returns {Job[]} */
  #selected() {
    return [...this.#table.body.querySelectorAll("input:checked")].flatMap((box) => this.#jobs.get(box.value) ?? []);
  }

  #showSelection() {
    const selected = this.#selected();
    const { length } = selected;
    const possible = new Set(selected.flatMap(actionsOf));
    for (const [action, button] of this.#buttons) button.hidden = !possible.has(action);
    this.#selection.textContent = length > 0 ? `${count(length)} selected` : "";
    Object.assign(this.#all, { checked: length > 0 && length === this.#jobs.size, indeterminate: length > 0 && length < this.#jobs.size });
  }

  /**
   * Rows outlive the jobs that they were built from.
   * @type {(job: Job) => Job}
   */
  #current = (job) => this.#jobs.get(keyOf(job)) ?? job;

  /**
   * Shows the end of the id, which differs between the jobs of a topic.
   * @param {Job} job
   * @returns {HTMLElement}
   */
  #opener(job) {
    const open = () => {
      const current = this.#current(job);
      const buttons = actionsOf(current).map((action) => jobButton(action, () => [current], this.#changed));
      const shown = dialog(`Job in ${current.queue}`, details(current, buttons));
      shown.classList.add("record");
    };
    const button = rowButton(job.id.replace(/^\w{26}-/, "…"), `Details of ${job.id}`, open);
    button.classList.add("link");
    return button;
  }

  /**
   * @param {Job} job
   * @returns {HTMLElement | string}
   */
  #quickAction(job) {
    const action = actionsOf(job).at(stateOf(job) === "dead" ? 0 : -1);
    if (!action) return "";
    const button = jobButton(action, () => [this.#current(job)], this.#changed);
    button.setAttribute("aria-label", `${action.label.replace("…", "")} ${job.id}`);
    return button;
  }
}

/** @param {Event} event */
function openRow(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  if (target.closest("a, button, .select") || !getSelection()?.isCollapsed) return;
  /** @type {HTMLElement | null | undefined} */
  const opener = target.closest("tr")?.querySelector(".link");
  opener?.focus();
  opener?.click();
}

/**
 * The arrow keys move within a column.
 * @param {KeyboardEvent} event
 */
function moveFocus(event) {
  const cell = /** @type {HTMLTableCellElement} */ (/** @type {HTMLElement} */ (event.target).closest("td, th"));
  const row = { ArrowUp: cell.parentElement?.previousElementSibling, ArrowDown: cell.parentElement?.nextElementSibling }[event.key];
  /** @type {HTMLElement | null | undefined} */
  const next = row?.children[cell.cellIndex].querySelector("a, button, input");
  if (!next) return;
  event.preventDefault();
  next.focus();
}
