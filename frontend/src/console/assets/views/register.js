// Compares versions of a schema, and registers new ones.

import { call } from "../api.js";
import { Outcome, field, h, onSubmit, options, pageHref } from "../dom.js";
import { encode } from "../record.js";
import { difference } from "../values/difference.js";
import { indentedText, parseJson } from "../values/json.js";

export const TYPES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/**
 * @typedef {{ name: string, subject: string, version: number }} Reference
 * @typedef {{ subject: string, version: number, id: number, schema: string, schemaType?: keyof typeof TYPES, references?: Reference[] }} Version
 */

/** @type {(subject: string, version: number) => string} */
export const versionHref = (subject, version) => `${pageHref("schemas", subject)}?version=${version}`;

/**
 * The registry stores Avro and JSON Schema on one line.
 * @param {string} schema
 * @returns {string}
 */
function readable(schema) {
  const json = parseJson(encode(schema));
  return json ? indentedText(json) : schema.trimEnd();
}

/**
 * @param {string} before
 * @param {string} after
 * @returns {HTMLElement}
 */
export function changes(before, after) {
  // With its comma, the last field would change when another one follows.
  const lines = difference(readable(before).split(/,?\n/), readable(after).split(/,?\n/));
  if (lines.every(({ sign }) => sign === " ")) return h("p", null, "The texts are equal.");
  const shown = h("pre", { class: "changes", tabindex: "0", role: "group", "aria-label": "Changes" });
  for (const { sign, text } of lines) shown.append(h({ " ": "span", "-": "del", "+": "ins" }[sign], null, `${sign} ${text}\n`));
  return shown;
}

/**
 * @param {Version | null} base the version whose subject, text and references the new one starts with
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function registerForm(base, signal) {
  const subject = h("input", { required: true, autocomplete: "off", spellcheck: "false", value: base?.subject, readonly: base !== null });
  const type = h("select", null, options(Object.entries(TYPES), base?.schemaType ?? "AVRO"));
  const schema = h("textarea", { required: true, rows: "12", spellcheck: "false" }, base && readable(base.schema));
  const outcome = new Outcome();
  /** @type {(prefix: string, suffix: string) => ReturnType<typeof call>} */
  const post = (prefix, suffix) => {
    const body = { schemaType: type.value, schema: schema.value, references: base?.references ?? [] };
    return call("POST", `registry/${prefix}subjects/${encodeURIComponent(subject.value.trim())}${suffix}`, { body, headers: {}, signal });
  };
  const check = async () => {
    const result = await post("compatibility/", "/versions?verbose=true");
    if (result.is_compatible) outcome.succeeded("The schema is compatible.");
    else outcome.failed(new Error(`incompatible schema: ${result.messages.join("; ")}`));
    outcome.element.append(changes(base?.schema ?? "", schema.value));
  };
  const checkButton = h("button", { type: "button", click: () => check().catch((error) => outcome.failed(error)) }, "Check and compare");
  const form = h(
    "form",
    null,
    h("div", { class: "fields" }, field("Subject", subject, "TOPIC-value or TOPIC-key"), field("Type", type, null)),
    field("Schema", schema, null),
    h("p", { class: "buttons" }, h("button", { class: "main" }, "Register the schema"), base && checkButton),
    outcome.element,
  );
  onSubmit(form, outcome, async () => {
    await post("", "/versions");
    /** @type {Version} */
    const found = await post("", "");
    const link = h("a", { href: versionHref(found.subject, found.version) }, "View the schema");
    outcome.succeeded(`The schema is version ${found.version} of ${found.subject}.`, link);
  });
  return h("details", { class: "card", id: "register" }, h("summary", null, base ? "Register a new version" : "Register a schema"), form);
}
