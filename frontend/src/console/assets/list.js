// The list of records on the page of a topic.

import { h } from "./dom.js";
import { count, time } from "./format.js";
import { excerpt, memorySize, open, preview } from "./record.js";
import { fieldsOf, plainText } from "./values/json.js";

export const ROWS_MAX = 500;
export const ROWS_BYTES_MAX = 16 * 1024 * 1024;
const COLUMNS_MAX = 40;

/** The list of records. The oldest are removed when a limit is reached. */
export class List {
  /** `links` returns an element for the dialog of a record. */
  constructor(links) {
    this.links = links;
    this.rows = [];
    this.bytes = 0;
    this.dropped = 0;
    /** The text that was searched for; the previews show it. */
    this.text = "";
    this.isNewestFirst = false;
    /** Whether the fields of JSON values are columns, and their names. */
    this.hasColumns = false;
    this.fields = [];
    this.body = h("tbody", { role: "rowgroup", keydown: (event) => this.#move(event), focusin: (event) => this.#makeTabStop(event.target) });
    this.heads = h("tr", { role: "row" });
    // The roles keep the table accessible in narrow windows, where CSS changes its layout.
    this.table = h("table", { class: "records", role: "table" }, h("caption", { class: "hidden" }, "Records"), h("thead", { role: "rowgroup" }, this.heads), this.body);
    this.element = h("div", { class: "scroller tail", role: "region", "aria-label": "Records", tabindex: "0" }, this.table);
    this.#redraw();
  }

  setColumns(hasColumns) {
    this.hasColumns = hasColumns;
    this.fields = [];
    this.#addFields(this.records);
    this.#redraw();
  }

  /** From the oldest to the newest. */
  get records() {
    return this.rows.map((row) => row.record);
  }

  /** The fields that are columns, and those that these records would add. */
  fieldsWith(records) {
    if (!this.hasColumns) return [];
    const names = records.flatMap((record) => [...fieldsOf(record.value).keys()].slice(0, COLUMNS_MAX));
    return [...new Set([...this.fields, ...names])].slice(0, COLUMNS_MAX);
  }

  get size() {
    return this.rows.length;
  }

  add(records) {
    if (records.length === 0) return;
    const fresh = this.isNewestFirst ? newest(records, ROWS_MAX) : records.slice(-ROWS_MAX);
    this.dropped += records.length - fresh.length;
    this.#append(fresh);
    let excess = 0;
    while (excess < this.rows.length - 1 && (this.rows.length - excess > ROWS_MAX || this.bytes > ROWS_BYTES_MAX)) {
      this.bytes -= this.rows[excess].bytes;
      this.rows[excess].element.remove();
      excess += 1;
    }
    this.rows.splice(0, excess);
    this.dropped += excess;
    if (!this.body.querySelector("button[tabindex='0']")) this.#makeTabStop(this.body.querySelector("button"));
  }

  /** The offset of the first record of a partition in the list. */
  firstOffset(partition) {
    return this.rows.find(({ record }) => record.partition === partition)?.record.offset;
  }

  /** Replaces the list by a page of records. */
  show(records) {
    this.clear();
    this.#append(records);
    this.element.scrollTop = 0;
  }

  #append(records) {
    if (this.#addFields(records)) this.#redraw();
    for (const record of records) {
      const row = { record, element: this.#row(record), bytes: memorySize(record) };
      // Partitions arrive one after the other. Each keeps its order, whatever the timestamps are.
      const isEarlier = (other) => other.record.partition === record.partition || other.record.timestamp <= record.timestamp;
      const position = this.isNewestFirst ? this.rows.findLastIndex(isEarlier) + 1 : this.rows.length;
      this.body.insertBefore(row.element, (this.isNewestFirst && this.rows[position - 1]?.element) || null);
      this.rows.splice(position, 0, row);
      this.bytes += row.bytes;
    }
    if (!this.body.querySelector("button[tabindex='0']")) this.#makeTabStop(this.body.querySelector("button"));
  }

  /** Returns whether the records need further columns. */
  #addFields(records) {
    const before = this.fields.length;
    this.fields = this.fieldsWith(records);
    return this.fields.length > before;
  }

  #redraw() {
    const head = (title, index) => h("th", { scope: "col", role: "columnheader", class: index < 2 ? "number" : null }, title);
    this.heads.replaceChildren(...["Partition", "Offset", "Time", "Key", "Value", ...this.fields.map((name) => excerpt(name, 0))].map(head));
    this.table.classList.toggle("columns", this.fields.length > 0);
    for (const row of this.rows) {
      const element = this.#row(row.record);
      row.element.replaceWith(element);
      row.element = element;
    }
    this.#makeTabStop(this.body.querySelector("button"));
  }

  clear() {
    this.rows = [];
    this.bytes = 0;
    this.dropped = 0;
    this.body.replaceChildren();
  }

  #row(record) {
    const values = this.fields.length > 0 ? fieldsOf(record.value) : new Map();
    const label = values.size > 0 ? h("span", { class: "open" }, "Open") : preview(record.value, this.text);
    const button = h("button", { type: "button", class: "value", tabindex: "-1", click: () => open(record, button, this.links(record)) }, label);
    const column = (json) => h("td", { role: "cell", class: json?.kind === "number" ? "number" : null }, json ? excerpt(plainText(json), 0) : "");
    const isWide = this.fields.length > 0 && values.size === 0;
    return h(
      "tr",
      { role: "row" },
      h("td", { role: "cell", class: "number", "data-short": "partition" }, String(record.partition)),
      h("td", { role: "cell", class: "number", "data-short": "offset" }, count(record.offset)),
      h("td", { role: "cell", class: "time" }, time(record.timestamp, true)),
      h("td", { role: "cell", class: "key", "data-short": "key" }, h("span", null, preview(record.key))),
      h("td", { role: "cell", colspan: isWide ? this.fields.length + 1 : null }, button),
      isWide ? null : this.fields.map((name) => column(values.get(name))),
    );
  }

  /** The tab key reaches one record of the list; arrow keys move to the others. */
  #makeTabStop(button) {
    if (!button?.matches("button")) return;
    this.body.querySelector("button[tabindex='0']")?.setAttribute("tabindex", "-1");
    button.setAttribute("tabindex", "0");
  }

  #move(event) {
    const row = event.target.closest("tr");
    const to = {
      ArrowUp: row?.previousElementSibling,
      ArrowDown: row?.nextElementSibling,
      Home: this.body.firstElementChild,
      End: this.body.lastElementChild,
    }[event.key];
    if (!to) return;
    event.preventDefault();
    to.querySelector("button").focus();
  }
}

/** The newest records of all partitions, from the oldest to the newest. Each partition keeps its order, whatever the timestamps are. */
function newest(records, max) {
  const latest = new Map();
  const timed = records.map((record) => {
    latest.set(record.partition, Math.max(record.timestamp, latest.get(record.partition) ?? -Infinity));
    return { record, at: latest.get(record.partition) };
  });
  return timed.sort((one, other) => one.at - other.at).slice(-max).map(({ record }) => record);
}
