// Builds pages from elements and text, never from HTML.

import { sorted } from "./values/order.js";
import { visible, visibleText } from "./values/text.js";

/**
 * Creates an element. A function as attribute becomes an event listener; `true` sets an attribute, `false` and `null` omit it.
 * Control and direction characters in its text are made visible, except in a field for editing.
 */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (typeof value === "function") {
      element.addEventListener(name, value);
    } else if (value !== false && value !== null && value !== undefined) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  const present = children.flat(2).filter((child) => child !== null && child !== undefined && child !== false);
  element.append(...present.flatMap((child) => (typeof child === "string" && tag !== "textarea" ? visible(child) : child)));
  return element;
}

/** The address of a console page. */
export function pageHref(...parts) {
  return `#/${parts.map(encodeURIComponent).join("/")}`;
}

/** Announces a change to screen readers. */
export function announce(text) {
  document.getElementById("status").textContent = visibleText(text ?? "");
}

let ids = 0;

/** Pause after a failed refresh. It does not grow, so that a page recovers soon after its server. */
const RETRY_INTERVAL = 3_000;
/** A page says how old it is when its refresh takes this long. */
const SLOW_REFRESH = 10_000;

/** A form field with its label and an optional hint. */
export function field(label, input, hint) {
  ids += 1;
  input.id = `field-${ids}`;
  const hintElement = hint ? h("small", { id: `${input.id}-hint` }, hint) : null;
  if (hintElement) input.setAttribute("aria-describedby", hintElement.id);
  return h("div", { class: "field" }, h("label", { for: input.id }, label), input, hintElement);
}

export function checkbox(label, input) {
  return h("label", { class: "tick" }, input, label);
}

export function options(pairs, selected) {
  return pairs.map(([value, text]) => h("option", { value, selected: value === selected }, text));
}

/**
 * A table that is updated in place, which preserves focus and selection. The title of a column sorts it.
 *
 * A column is `{ title, cell, number, head, fixed }`: `cell` returns text or, in a `fixed` column, an element that is created once per row.
 * It can have a class as `kind`, a function or `false` as `sort`, and `untitled` to show its title only to screen readers.
 */
export class Table {
  /** @param {string | (() => Promise<string>)} empty is shown if there are no rows */
  constructor(caption, columns, key, empty = "No entries.") {
    this.columns = columns;
    this.key = key;
    this.rows = new Map();
    this.body = h("tbody");
    this.empty = empty;
    this.placeholder = h("p", { class: "empty", hidden: true });
    const heads = columns.map((column) => this.#createHead(column));
    this.table = h("table", null, h("caption", { class: "hidden" }, caption), h("thead", null, h("tr", null, heads)), this.body);
    const scroller = h("div", { class: "scroller", role: "region", "aria-label": caption, tabindex: "0" }, this.table);
    this.element = h("div", null, scroller, this.placeholder);
    this.scroller = scroller;
  }

  update(rows) {
    this.shown = rows;
    const seen = new Set();
    let before = this.body.firstElementChild;
    for (const row of this.sort?.(rows) ?? rows) {
      const key = String(this.key(row));
      seen.add(key);
      let element = this.rows.get(key);
      if (!element) {
        element = this.#createRow();
        this.rows.set(key, element);
      }
      this.#fill(element, row);
      if (element === before) before = before.nextElementSibling;
      else this.body.insertBefore(element, before);
    }
    for (const [key, element] of this.rows) {
      if (!seen.has(key)) {
        element.remove();
        this.rows.delete(key);
      }
    }
    this.placeholder.hidden = rows.length > 0;
    this.scroller.hidden = rows.length === 0;
    if (rows.length === 0) this.#explainEmptiness();
  }

  async #explainEmptiness() {
    const { empty } = this;
    const text = typeof empty === "function" ? await empty() : empty;
    if (empty === this.empty) this.placeholder.textContent = text;
  }

  #createHead(column) {
    const click = () => {
      const isDescending = head.getAttribute("aria-sort") === "ascending";
      for (const other of head.parentElement.children) other.removeAttribute("aria-sort");
      head.setAttribute("aria-sort", isDescending ? "descending" : "ascending");
      this.sort = (rows) => sorted(rows, column, isDescending);
      this.update(this.shown ?? []);
    };
    const button = h("button", { type: "button", class: "sort", "data-repeats": true, "aria-label": `Sort by ${column.title}`, click }, column.title);
    const title = column.untitled ? h("span", { class: "hidden" }, column.title) : column.sort === false ? column.title : button;
    const head = h("th", { scope: "col", class: [column.number ? "number" : "", column.kind ?? ""].join(" ").trim() || null }, title);
    return head;
  }

  #createRow() {
    const cell = ({ head, number, title, mono, kind }) => {
      const classes = [number ? "number" : "", mono ? "mono" : "", kind ?? ""].join(" ").trim();
      return h(head ? "th" : "td", { scope: head ? "row" : null, class: classes || null, "data-title": title });
    };
    return h("tr", null, this.columns.map(cell));
  }

  #fill(element, row) {
    this.columns.forEach((column, index) => {
      const cell = element.children[index];
      // A new button would not know that its action is running.
      if ((column.fixed && cell.hasChildNodes()) || cell.querySelector("[aria-busy]")) return;
      const content = column.cell(row);
      if (!(content instanceof Node)) {
        if (cell.firstElementChild || cell.textContent !== String(content)) cell.replaceChildren(...visible(String(content)));
      } else if (!content.isEqualNode(cell.firstChild)) cell.replaceChildren(content);
    });
  }
}

/** A list of names and values, with optional explanations. */
export function definitions(pairs) {
  return h("dl", null, pairs.map(([name, value, hint]) => h("div", null, h("dt", null, name), h("dd", null, value, hint ? h("small", null, hint) : null))));
}

/** Shows an error with its code and request id, which identify it in the server's logs. */
export function failure(error) {
  const { detail, code, reason, status, requestId } = error;
  const trace = [code ? `code ${code}` : null, reason ? `reason ${reason}` : null, status ? `status ${status}` : null, requestId ? `request ${requestId}` : null];
  const shown = trace.filter(Boolean).join(" · ");
  return h(
    "div",
    { class: "problem", role: "alert" },
    h("p", null, h("strong", null, "Error: "), detail ?? error.message ?? String(error)),
    error.excerpt ? h("pre", { class: "excerpt", "aria-hidden": "true" }, error.excerpt) : null,
    shown ? h("p", { class: "trace" }, shown) : null,
  );
}

/** Opens a dialog that is removed when it is closed. */
export function dialog(title, ...children) {
  const heading = h("h2", { id: `dialog-${(ids += 1)}` }, title);
  const close = h("button", { type: "button", class: "close", click: () => element.close() }, "Close");
  const element = h("dialog", { "aria-labelledby": heading.id, close: () => element.remove() });
  // A dialog covers the menu, and may ask before a deletion.
  const name = document.querySelector("#cluster-name strong").textContent;
  const cluster = name ? h("span", { class: "cluster" }, "in ", h("strong", null, name)) : null;
  element.append(h("div", { class: "dialog-head" }, h("div", null, heading, cluster), close), ...children.flat());
  document.body.append(element);
  element.showModal();
  return element;
}

/** Waits; rejects when the page is left. */
export function pause(millis, signal) {
  return new Promise((resolve, reject) => {
    if (signal.aborted) return reject(signal.reason);
    const abort = () => {
      clearTimeout(timer);
      reject(signal.reason);
    };
    const timer = setTimeout(() => {
      signal.removeEventListener("abort", abort);
      resolve();
    }, millis);
    signal.addEventListener("abort", abort, { once: true });
  });
}

/**
 * Runs a task now and then periodically until the page is left. It pauses while the page is hidden, and ends after a refusal. What
 * is missing can come back, as a deleted topic does.
 */
export async function repeat(millis, signal, task, failed) {
  let hasFailed = false;
  let hasLoaded = false;
  const reportDelay = () => {
    hasFailed = true;
    if (!signal.aborted) failed(new Error(`the refresh has taken more than ${SLOW_REFRESH / 1_000} s`));
  };
  while (!signal.aborted) {
    try {
      if (!document.hidden) {
        const timer = hasLoaded && !hasFailed ? setTimeout(reportDelay, SLOW_REFRESH) : undefined;
        await task().finally(() => clearTimeout(timer));
        hasLoaded = true;
        if (hasFailed) failed(null);
        hasFailed = false;
      }
    } catch (error) {
      if (signal.aborted) return;
      hasFailed = true;
      failed(error);
      if (error.status >= 400 && error.status < 500 && error.status !== 404 && !error.retryable) return;
    }
    try {
      await pause(hasFailed ? RETRY_INTERVAL : millis, signal);
    } catch {
      return;
    }
  }
}

/** Waits for the data of one part of a page. If that fails, returns null and shows the error instead of an empty list. */
export async function loadInto(element, request) {
  const [result] = await Promise.allSettled([request]);
  if (element.hidden) element.nextElementSibling.remove();
  element.hidden = result.status === "rejected";
  if (element.hidden) element.after(failure(result.reason));
  return result.value ?? null;
}
