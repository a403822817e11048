// Some rows of a table, or of its rows with errors.

import { onSubmit } from "../actions/action.js";
import { Problem, get, read } from "../api.js";
import { Table, checkbox, h } from "../dom.js";
import { counted, time } from "../format.js";
import { excerpt } from "../record.js";

const ROWS = 20;
const NUMERIC = /^(int|long|float|double|decimal)/;
/** The columns that explain an error, which come first in rows with errors. */
const CAUSE = ["_partition_id", "_offset", "_error", "_value"];

/** @typedef {{ columns: { name: string, type: string }[], rows: unknown[][] }} Preview */

/**
 * A preview reads files of the table, so it is loaded only on request.
 * @param {import("./refresh.js").Page} page
 * @returns {HTMLElement}
 */
export function rowPreview({ name, signal }) {
  const errors = h("input", { type: "checkbox" });
  const content = h("div", null);
  const form = h("form", { class: "row" }, h("button", { class: "main" }, "Preview rows"), checkbox("Only rows with errors", errors));
  onSubmit(form, async () => {
    const hasErrors = errors.checked;
    const started = Date.now();
    const gap = await loadAsQuery(name, signal);
    const preview = await get(["tables", name, "rows"], { max: ROWS, errors: hasErrors }, signal);

    const extent = preview.more ? ", from the newest files; there may be more" : "";
    const summary = `${counted(preview.rows.length, "row", "rows")}${hasErrors ? " with errors" : ""} as of ${time(started)}${extent}.`;
    content.replaceChildren(gap ? h("p", { class: "notice" }, gap) : "", h("p", { class: "hint", role: "status" }, summary), list(preview, hasErrors));
  });
  return h("div", { id: "rows" }, form, content);
}

/**
 * The preview has the rows of the last export. Loading the table from the catalog exports the waiting records, as it does for a query.
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<string | null>} what the preview lacks nevertheless
 */
async function loadAsQuery(name, signal) {
  try {
    await read("GET", `iceberg/v1/namespaces/topics/tables/${encodeURIComponent(name)}`, { signal });
  } catch (error) {
    if (!(error instanceof Problem) || [401, 403, 404].includes(error.status)) throw error;
    return `A query would fail: ${error.message}. These rows are those of the last export.`;
  }

  const { backlog, reads, mode } = await get(["tables", name], null, signal);
  if (backlog === 0 || (reads === "current" && mode !== "off")) return null;
  const cause = mode === "off" ? "the table is paused" : "table.reads is committed";
  return `${counted(backlog, "record is", "records are")} not in the table yet, for queries too, because ${cause}.`;
}

/**
 * @param {Preview} preview
 * @param {boolean} hasErrors
 * @returns {HTMLElement}
 */
function list({ columns, rows }, hasErrors) {
  /** @type {(name: string) => number} */
  const rank = (name) => (hasErrors && CAUSE.includes(name) ? -1 : Number(name.startsWith("_")));
  const shown = columns.map(({ name, type }, index) => ({
    title: name,
    number: NUMERIC.test(type),
    cell: (/** @type {unknown[]} */ row) => cell(row[index], name),
  }));
  shown.sort((a, b) => rank(a.title) - rank(b.title));
  const table = new Table("Rows", shown, (/** @type {unknown[]} */ row) => rows.indexOf(row), "No such rows were found.");
  table.update(rows);
  return table.element;
}

/**
 * @param {unknown} value
 * @param {string} column
 * @returns {HTMLElement}
 */
function cell(value, column) {
  if (value === null) return h("span", { class: "none" }, "null");
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return column === "_error" ? h("span", { class: "text reason" }, text) : excerpt(text, 0);
}
