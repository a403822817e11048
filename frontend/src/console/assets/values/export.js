// Saves the shown records as a file.

import { announce, h } from "../dom.js";
import { counted } from "../format.js";
import { textOf } from "./bytes.js";
import { plainText, fieldsOf } from "./json.js";

/** @typedef {import("./bytes.js").StoredRecord} StoredRecord */

/**
 * @param {string} topic
 * @param {() => { records: StoredRecord[], fields: string[] }} shown
 * @returns {HTMLElement[]}
 */
export function exportButtons(topic, shown) {
  /** @type {(ending: string, write: typeof csv) => void} */
  const save = (ending, write) => {
    const { records, fields } = shown();
    const href = URL.createObjectURL(new Blob([write(records, fields)], { type: "application/octet-stream" }));
    h("a", { href, download: `${topic}.${ending}` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
    announce(`Exported ${counted(records.length, "record", "records")}.`);
  };
  return [
    h("button", { type: "button", click: () => save("ndjson", (records) => records.map(jsonLine).join("")) }, "Export NDJSON"),
    h("button", { type: "button", click: () => save("csv", csv) }, "Export CSV"),
  ];
}

/**
 * A line that `carnax produce --input json` reads.
 * @param {StoredRecord} record
 * @returns {string}
 */
export function jsonLine({ partition, offset, timestamp, key, storedKey, value, stored, headers }) {
  /** @type {(name: string, base64: string | null) => object} */
  const field = (name, base64) => (base64 !== null && textOf(base64) === null ? { [`${name}_base64`]: base64 } : { [name]: textOf(base64) });
  const pairs = headers.map(([name, base64]) => [name, base64 === null ? null : (textOf(base64) ?? { base64 })]);
  return `${JSON.stringify({ partition, offset, timestamp, ...field("key", storedKey ?? key), ...field("value", stored ?? value), headers: pairs })}\n`;
}

/**
 * The columns of `carnax consume --output csv`, and one for each field. The byte order mark tells Excel that the file is UTF-8.
 * @param {StoredRecord[]} records
 * @param {string[]} fields
 * @returns {string}
 */
export function csv(records, fields) {
  /** @type {(base64: string | null) => string} */
  const text = (base64) => (base64 === null ? "" : (textOf(base64) ?? `base64:${base64}`));
  const rows = records.map(({ partition, offset, timestamp, key, value, headers }) => {
    const values = fields.length > 0 ? fieldsOf(value) : null;
    const columns = fields.map((name) => values?.get(name)).map((json) => (json ? plainText(json) : ""));
    const lines = headers.map(([name, content]) => `${name}=${text(content)}`);
    return [String(partition), String(offset), new Date(timestamp).toJSON() ?? String(timestamp), text(key), ...columns, text(value), lines.join("\n")];
  });
  const heading = ["partition", "offset", "timestamp", "key", ...fields, "value", "headers"];
  return `\uFEFF${[heading, ...rows].map((row) => `${row.map(cell).join(",")}\r\n`).join("")}`;
}

/**
 * An apostrophe keeps a formula as text.
 * @param {string} text
 * @returns {string}
 */
function cell(text) {
  if (/^(-?\d+(\.\d+)?)?$/.test(text)) return text;
  return `"${/^([\t\r]|\s*[=+\-@＝＋－＠])/.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}
