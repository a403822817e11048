// Shows keys, values and headers of records, which the API returns in base64, as text, as a tree of JSON or as hexadecimal bytes.

import { announce, definitions, dialog, h } from "./dom.js";
import { bytes, count, time } from "./format.js";
import { hexDump, isBinary, octetsOf } from "./values/bytes.js";
import { parseJson } from "./values/json.js";
import { visible } from "./values/text.js";
import { tree } from "./values/tree.js";

const PREVIEW = 160;
const HEX_PREVIEW = 32;
// Longer values are shown as a whole only on request.
const SHOWN = 64 * 1024;

/** A record with its key and values in base64. The API writes bytes that are not UTF-8 to separate fields, and in headers as `{ base64 }`. */
export function normalized({ key_base64: key, value_base64: value, ...record }) {
  const bytesOfName = ({ base64 }) => {
    const { text, octets } = decode(base64);
    return text ?? hex(octets, HEX_PREVIEW);
  };
  const headers = (record.headers ?? []).map(([name, content]) => [typeof name === "string" ? name : bytesOfName(name), content?.base64 ?? content]);
  return { ...record, headers, key: key ?? record.key ?? null, value: value ?? record.value ?? null };
}

/** A function that returns whether a record has this key and its value contains this text. Empty texts match all records. */
export function matcher(key, text) {
  const wantedKey = key === "" ? null : encode(key);
  const part = text === "" ? null : atob(encode(text));
  return (record) => (wantedKey === null || record.key === wantedKey) && (part === null || (record.value !== null && atob(record.value).includes(part)));
}

/** Decodes base64 to text if it is UTF-8 and not binary, otherwise to bytes. */
export function decode(base64) {
  if (base64 === null || base64 === undefined) return { kind: "null", size: 0 };
  const octets = octetsOf(base64);
  if (octets.length === 0) return { kind: "empty", size: 0, text: "" };
  if (isBinary(octets)) return { kind: "bytes", size: octets.length, octets };
  try {
    return { kind: "text", size: octets.length, text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(octets) };
  } catch {
    return { kind: "bytes", size: octets.length, octets };
  }
}

/** Encodes text as UTF-8 in base64. */
export function encode(text) {
  const octets = new TextEncoder().encode(text);
  let raw = "";
  for (let at = 0; at < octets.length; at += 8_192) raw += String.fromCharCode(...octets.subarray(at, at + 8_192));
  return btoa(raw);
}

function hex(octets, max) {
  const shown = Array.from(octets.subarray(0, max), (octet) => octet.toString(16).padStart(2, "0")).join(" ");
  return octets.length > max ? `${shown} …` : shown;
}

/** The start of a key or a value, on one line, or the part around `text`. */
export function preview(base64, text = "") {
  if (text !== "") {
    const whole = decode(base64);
    const at = whole.kind === "text" ? whole.text.indexOf(text) : -1;
    if (at + text.length > PREVIEW) return excerpt(whole.text, Math.max(0, at - PREVIEW / 2));
  }
  const long = base64 !== null && base64.length > 4 * PREVIEW * 4;
  const part = decode(long ? base64.slice(0, 4 * PREVIEW * 4) : base64);
  if (part.kind === "null") return h("span", { class: "none" }, "null");
  if (part.kind === "empty") return h("span", { class: "none" }, "empty");
  if (part.kind === "bytes") {
    const text = long && !isBinary(part.octets) ? decodeTruncated(part.octets) : null;
    if (text === null) return h("span", { class: "octets" }, hex(part.octets, HEX_PREVIEW));
    part.text = text;
  }
  return excerpt(part.text, 0, long);
}

/** A part of a text, on one line. */
export function excerpt(text, start, isLong = false) {
  const characters = Array.from(text.slice(start, start + 2 * PREVIEW + 2));
  const isCut = isLong || characters.length > PREVIEW;
  const shown = characters.slice(0, PREVIEW).join("").replace(/[ \t\r\n]+/g, " ");
  // JSON has no spaces at which a line could break.
  const parts = shown.split(/(?<=,)(?=["{[])/).flatMap((part) => [part, h("wbr")]);
  return h("span", { class: "text" }, start > 0 ? new Text("…\u2060") : "", parts, isCut ? "…" : "");
}

/** A text that is not shortened, such as a name. */
export function wholeText(text) {
  return h("span", { class: "text" }, text);
}

/** Decodes text whose last character may be incomplete. */
function decodeTruncated(octets) {
  for (let cut = 1; cut <= 3; cut += 1) {
    try {
      return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(octets.subarray(0, octets.length - cut));
    } catch {
      // The incomplete character may have more bytes.
    }
  }
  return null;
}

/** The approximate memory use of a record. */
export function memorySize(record) {
  const headers = record.headers.reduce((sum, [name, value]) => sum + name.length + (value?.length ?? 0), 0);
  return 200 + headers + (record.key?.length ?? 0) + (record.value?.length ?? 0) + (record.stored?.length ?? 0);
}

export function headerList(headers) {
  return h("ul", { class: "headers" }, headers.map(([name, value]) => h("li", null, h("code", null, name), ": ", preview(value))));
}

/** Opens a dialog with the whole record; closing it returns the focus to `opener`. */
export function open(record, opener, ...more) {
  const shown = dialog(
    `Partition ${record.partition}, offset ${count(record.offset)}`,
    definitions([
      ["Time", time(record.timestamp, true)],
      ["Milliseconds since 1970", String(record.timestamp)],
      ["Headers", record.headers.length > 0 ? headerList(record.headers) : "none"],
      ...(record.schemaId === undefined ? [] : [["Schema id", String(record.schemaId)]]),
    ]),
    ...more,
    part("Value", record.value),
    record.schemaId === undefined ? [] : part("Stored value", record.stored, "Hex"),
    part("Key", record.key),
    record.storedKey === undefined ? [] : part("Stored key", record.storedKey, "Hex"),
  );
  shown.classList.add("record");
  shown.addEventListener("close", () => opener?.focus());
}

/** A heading, and the views of some bytes, of which the `preferred` or the first is shown. */
export function part(title, base64, preferred) {
  const found = decode(base64);
  const heading = h("h3", null, title, " ", h("small", null, describe(found)));
  if (found.kind === "null" || found.kind === "empty") return [heading];
  const isText = found.kind === "text";
  const json = parseJson(base64);
  const views = [
    ...(json ? [["Tree", () => [tree(json)]]] : []),
    ...(isText ? [["Text", () => block(title, found.size, SHOWN, (length) => visible(length < found.size ? found.text.slice(0, length) : pretty(found)))]] : []),
    ["Hex", () => block(title, found.size, SHOWN / 16, (length) => [h("span", { class: "hex" }, hexDump(octetsOf(base64).subarray(0, length), innerWidth < 700 ? 8 : 16))])],
  ];
  const content = h("div");
  const buttons = views.map(([name, view]) => {
    const click = () => {
      for (const other of buttons) other.setAttribute("aria-pressed", String(other === button));
      content.replaceChildren(...view());
    };
    const button = h("button", { type: "button", click }, name);
    return button;
  });
  (buttons.find((button) => button.textContent === preferred) ?? buttons[0]).click();
  const copy = h("button", { type: "button", click: () => copyText(isText ? found.text : base64, content) }, isText ? "Copy" : "Copy as base64");
  return [h("div", { class: "part-head" }, heading, buttons.length > 1 ? buttons : null, copy), content];
}

/** Shows the first bytes of a value, and all of them on request. */
function block(title, size, shownMax, render) {
  const element = h("pre", { tabindex: "0", role: "group", "aria-label": title }, render(Math.min(size, shownMax)));
  const click = () => {
    element.replaceChildren(...render(size));
    all.remove();
  };
  const all = h("button", { type: "button", click }, `Show all ${bytes(size)}`);
  return size > shownMax ? [element, all] : [element];
}

function describe(found) {
  if (found.kind === "null") return "null";
  if (found.kind === "empty") return "empty";
  if (found.kind === "text") return bytes(found.size);
  // The serializers of schema registries write a zero and the id of the schema first.
  const schema = found.size >= 5 && found.octets[0] === 0 ? new DataView(found.octets.buffer).getUint32(1) : 0;
  return `${bytes(found.size)}, binary${schema > 0 && schema < 2 ** 24 ? `; probably with the schema id ${schema}` : ""}`;
}

/** Indents JSON unless parsing changes it: JavaScript rounds numbers with many digits. */
function pretty({ text, size }) {
  if (size > SHOWN || !/^\s*[[{]/.test(text)) return text;
  try {
    const parsed = JSON.parse(text);
    const squeeze = (json) => json.replace(/\s+/g, "");
    return squeeze(JSON.stringify(parsed)) === squeeze(text) ? JSON.stringify(parsed, null, 2) : text;
  } catch {
    return text;
  }
}

/** Copies text, or selects it if the browser does not allow copying. */
export async function copyText(text, element) {
  try {
    await navigator.clipboard.writeText(text);
    announce("Copied.");
  } catch {
    getSelection().selectAllChildren(element);
    announce("Press Control and C to copy the selected text.");
  }
}
