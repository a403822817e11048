// Compares versions of a schema, and registers new ones.

import { actionButton, onSubmit } from "../actions/action.js";
import { read } from "../api.js";
import { failure, field, h, options, pageHref } from "../dom.js";
import { encode } from "../record.js";
import { difference } from "../values/difference.js";
import { indentedText, parseJson } from "../values/json.js";
import { LIMITS, textArea, textInput } from "./inputs.js";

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
  const subject = textInput(LIMITS.subject, { required: true, value: base?.subject, readonly: base !== null });
  const type = h("select", null, options(Object.entries(TYPES), base?.schemaType ?? "AVRO"));
  const schema = textArea(LIMITS.content, { required: true, rows: "12" }, base ? readable(base.schema) : "");
  const comparison = h("div", { role: "status" });
  const request = () => ({
    name: subject.value.trim(),
    target: `subjects/${encodeURIComponent(subject.value.trim())}`,
    body: { schemaType: type.value, schema: schema.value, references: base?.references ?? [] },
  });

  const check = actionButton("Check and compare", async () => {
    const { target, body } = request();
    const result = await read("POST", `registry/compatibility/${target}/versions?verbose=true`, { body, signal });
    const verdict = result.is_compatible ? h("p", { class: "success" }, "The schema is compatible.") : failure(new Error(`incompatible schema: ${result.messages.join("; ")}`));
    if (body.schema === schema.value) comparison.replaceChildren(verdict, changes(base?.schema ?? "", body.schema));
  });
  const form = h(
    "form",
    { input: () => comparison.replaceChildren() },
    h("div", { class: "fields" }, field("Subject", subject, "TOPIC-value or TOPIC-key"), field("Type", type, null)),
    field("Schema", schema, null),
    h("p", { class: "buttons" }, h("button", { class: "main" }, "Register the schema"), base && check),
    comparison,
  );

  onSubmit(form, async (send) => {
    const { name, target, body } = request();
    // The registry answers in the same way for a schema that it already has.
    const subjects = await read("GET", `registry/subjects?${new URLSearchParams({ subjectPrefix: name })}`, { signal });
    const earlier = subjects.includes(name) ? await read("GET", `registry/${target}/versions`, { signal }) : [];
    await send("POST", `registry/${target}/versions`, { body });

    /** @type {Version} */
    const { version } = await read("POST", `registry/${target}`, { body });
    const isUnexpected = earlier.includes(version);
    const more = [h("a", { href: versionHref(name, version) }, "View the schema")];
    comparison.replaceChildren();
    return { text: `The schema ${isUnexpected ? "already exists as" : "is"} version ${version} of ${name}.`, isUnexpected, more };
  });
  return h("details", { class: "card", id: "register" }, h("summary", null, base ? "Register a new version" : "Register a schema"), form);
}
