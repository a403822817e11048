// A long list that the server returns as a whole.

import { Table, announce, h } from "../dom.js";
import { count } from "../format.js";

const PAGE_SIZE = 100;

/**
 * A table that shows one page of its rows.
 * @template Row
 */
export class PagedTable {
  /** @type {Row[]} */
  #rows = [];
  #start = 0;
  #table;
  #status = h("p", { class: "state" });
  #previous = h("button", { type: "button", "data-repeats": true, click: () => this.#turn(-PAGE_SIZE) }, "Previous");
  #next = h("button", { type: "button", "data-repeats": true, click: () => this.#turn(PAGE_SIZE) }, "Next");
  #bar = h("div", { class: "bar", hidden: true }, this.#status, this.#previous, this.#next);

  /**
   * @param {string} caption
   * @param {import("./refresh.js").Columns<Row>} columns
   * @param {(row: Row) => string} key
   * @param {string} empty
   */
  constructor(caption, columns, key, empty) {
    this.#table = new Table(caption, columns, key, empty);
    /** @type {HTMLElement} */
    this.element = h("div", null, this.#bar, this.#table.element);
  }

  /** @param {Row[]} rows */
  update(rows) {
    this.#rows = rows;
    this.#show(this.#start);
  }

  /** @param {number} step */
  #turn(step) {
    this.#show(this.#start + step);
    announce(this.#status.textContent);
  }

  /** @param {number} start */
  #show(start) {
    const all = this.#rows.length;
    this.#start = Math.max(0, Math.min(start, Math.floor((all - 1) / PAGE_SIZE) * PAGE_SIZE));
    const end = Math.min(this.#start + PAGE_SIZE, all);
    this.#table.update(this.#rows.slice(this.#start, end));
    this.#bar.hidden = all <= PAGE_SIZE;
    this.#status.textContent = `${count(this.#start + 1)} to ${count(end)} of ${count(all)}`;
    this.#previous.setAttribute("aria-disabled", String(this.#start === 0));
    this.#next.setAttribute("aria-disabled", String(end === all));
  }
}
