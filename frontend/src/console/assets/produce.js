// The form that produces a record.

import { call, path } from "./api.js";
import { Outcome, checkbox, field, h, onSubmit } from "./dom.js";
import { count } from "./format.js";
import { jobLinks } from "./jobs/message.js";
import { copyText } from "./record.js";

const HEADERS_MAX = 100;

export function produceForm(topic, signal) {
  const key = h("input", { autocomplete: "off", spellcheck: "false" });
  const value = h("textarea", { rows: "4", spellcheck: "false" });
  const tombstone = h("input", { type: "checkbox", change: () => (value.disabled = tombstone.checked) });
  const withSchema = h("input", { type: "checkbox" });
  const schemaChoice = checkbox(`Encode the value from JSON with the latest schema of ${topic}-value`, withSchema);
  // If the registry does not answer, the user decides.
  const schemaKnown = call("GET", `registry/subjects?${new URLSearchParams({ subjectPrefix: `${topic}-value` })}`, { signal }).then((subjects) => {
    withSchema.checked = subjects.includes(`${topic}-value`);
    schemaChoice.hidden = !withSchema.checked;
  }, () => {});
  const headers = h("textarea", { rows: "2", spellcheck: "false" });
  const partition = h("input", { type: "number", min: "0", step: "1" });
  const deliverAt = h("input", { type: "datetime-local", step: "1" });
  const once = h("input", { autocomplete: "off", spellcheck: "false", maxlength: "1024" });
  const outcome = new Outcome();
  const form = h(
    "form",
    { autocomplete: "off" },
    h("div", { class: "fields" }, field("Key", key, "Leave empty for no key."), field("Partition", partition, "Leave empty to select by key.")),
    field("Value", value),
    schemaChoice,
    checkbox("No value (tombstone)", tombstone),
    field("Headers", headers, "One per line, as name: value"),
    h(
      "div",
      { class: "fields" },
      field("Delivery time", deliverAt, "Optional. No queue delivers the record earlier."),
      field("Enqueue once for", once, "Optional. Any text, such as an order number. A repeat stores nothing, until a day after the job is due."),
    ),
    h("button", { class: "main" }, "Produce the record"),
    outcome.element,
  );
  // A retry after an unknown outcome sends the same idempotency key, so that the record is stored only once.
  let sent = { body: null, idempotencyKey: null };
  onSubmit(form, outcome, async () => {
    await schemaKnown;
    const record = { headers: parseHeaders(headers.value) };
    if (key.value !== "") record.key = key.value;
    if (partition.value !== "") record.partition = Number(partition.value);
    if (deliverAt.value !== "") record.deliver_at = new Date(deliverAt.value).getTime();
    const json = tombstone.checked ? "null" : withSchema.checked ? checkedJson(value.value) : JSON.stringify(value.value);
    const body = `{"records":[{"value":${json},${JSON.stringify(record).slice(1)}]}`;
    const target = path(["topics", topic, "records"], { encoding: withSchema.checked ? "schema" : null, once: once.value || null });
    if (body !== sent.body || target !== sent.target) sent = { body, target, idempotencyKey: randomKey() };
    const response = await call("POST", target, { body, headers: { "idempotency-key": sent.idempotencyKey } });
    sent = { body: null, idempotencyKey: null };
    const [{ partition: to, base_offset: offset }] = response.results;
    const id = h("code", null, `${response.topic_id}-${to}-${offset}`);
    const copy = h("button", { type: "button", click: () => copyText(id.textContent, id) }, "Copy the id");
    const written = response.duplicate ? "Nothing new was stored. The record was already written" : "Record written";
    outcome.succeeded(`${written} to partition ${to} at offset ${count(offset)}.`, h("p", { class: "job" }, "Job id: ", id, " ", copy), jobLinks(topic, { partition: to, offset }, signal));
  });
  return h("details", { class: "card", id: "produce" }, h("summary", null, "Produce a record"), form);
}

/** Returns the text itself, because parsing rounds long numbers. */
function checkedJson(text) {
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    throw new Error(`the value is not JSON, which the schema needs: ${error.message}`);
  }
}

function parseHeaders(text) {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  if (lines.length > HEADERS_MAX) throw new Error(`too many headers: ${lines.length}, limit ${HEADERS_MAX}`);
  return lines.map((line) => {
    const colon = line.indexOf(":");
    if (colon < 1) throw new Error(`invalid header "${line.slice(0, 50)}": expected name: value`);
    return [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
  });
}

function randomKey() {
  const octets = crypto.getRandomValues(new Uint8Array(16));
  return `console-${Array.from(octets, (octet) => octet.toString(16).padStart(2, "0")).join("")}`;
}
