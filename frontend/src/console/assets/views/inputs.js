// Fields with their limits. Text that is too long is refused: `maxlength` would cut off what is pasted.

import { field, h } from "../dom.js";
import { count } from "../format.js";

/** In bytes. Those of names are in `crates/core/src/limits.rs`. */
export const LIMITS = {
  name: 249,
  /** For a hundred topics. */
  names: 25_100,
  principal: 256,
  subject: 512,
  note: 256,
  password: 1_024,
  token: 16_384,
  onceKey: 1_024,
  search: 1_000,
  setting: 65_536,
  content: 8 * 1024 * 1024,
};
/** Larger numbers would be rounded. */
export const NUMBER_MAX = Number.MAX_SAFE_INTEGER;

const UTF8 = new TextEncoder();

/**
 * @param {number} limit
 * @param {Record<string, unknown>} [attributes]
 * @returns {HTMLInputElement}
 */
export const textInput = (limit, attributes = {}) => limited(h("input", { autocomplete: "off", spellcheck: "false", ...attributes }), limit);

/** @type {(limit: number, attributes: Record<string, unknown>, text?: string) => HTMLTextAreaElement} */
export const textArea = (limit, attributes, text = "") => limited(h("textarea", { spellcheck: "false", ...attributes }, text), limit);

/**
 * @template {HTMLInputElement | HTMLTextAreaElement} Input
 * @param {Input} input
 * @param {number} limit
 * @returns {Input}
 */
function limited(input, limit) {
  const check = () => {
    const { length } = UTF8.encode(input.value);
    input.setCustomValidity(length > limit ? `Too long: ${count(length)} bytes, limit ${count(limit)}.` : "");
  };
  input.title = `At most ${count(limit)} bytes`;
  input.addEventListener("input", check);
  check();
  return input;
}

/** @type {(attributes?: Record<string, unknown>) => HTMLInputElement} */
export const timeInput = (attributes = {}) =>
  h("input", { type: "datetime-local", step: "1", min: "1970-01-01T00:00", max: "9999-12-31T23:59", ...attributes });

/** @type {(label: string, input: HTMLInputElement, hint?: string) => HTMLElement} */
export const timeField = (label, input, hint) => field(`${label} (${Intl.DateTimeFormat().resolvedOptions().timeZone})`, input, hint);

/**
 * The form that filters a list by a part of the names.
 * @param {string} section
 * @param {string} contains
 * @returns {HTMLElement}
 */
export function nameFilter(section, contains) {
  const input = textInput(LIMITS.name, { type: "search", value: contains });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const text = input.value.trim();
    location.hash = text ? `#/${section}?${new URLSearchParams({ contains: text })}` : `#/${section}`;
  };
  return h("form", { class: "row", role: "search", submit }, field("Name contains", input, null), h("button", null, "Find"));
}
