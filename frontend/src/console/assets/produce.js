// The form that produces a record.

import { onSubmit } from "./actions/action.js";
import { path, read } from "./api.js";
import { checkbox, field, h } from "./dom.js";
import { count } from "./format.js";
import { jobLinks } from "./jobs/message.js";
import { copyText } from "./record.js";
import { LIMITS, textArea, textInput, timeField, timeInput } from "./views/inputs.js";

const HEADERS_MAX = 100;

export function produceForm(topic, signal) {
  const key = textInput(LIMITS.content);
  const value = textArea(LIMITS.content, { rows: "4" });
  const tombstone = h("input", { type: "checkbox", change: () => (value.disabled = tombstone.checked) });
  const schema = schemaChoice(topic, signal);
  const headers = textArea(LIMITS.content, { rows: "2" });
  const partition = h("input", { type: "number", min: "0", max: "9999", step: "1" });
  const deliverAt = timeInput();
  const once = textInput(LIMITS.onceKey);
  const form = h(
    "form",
    { autocomplete: "off" },
    h("div", { class: "fields" }, field("Key", key, "Leave empty for no key."), field("Partition", partition, "Leave empty to select by key.")),
    field("Value", value),
    schema.element,
    checkbox("No value (tombstone)", tombstone),
    field("Headers", headers, `One per line, as name: value. At most ${HEADERS_MAX}.`),
    h(
      "div",
      { class: "fields" },
      timeField("Delivery time", deliverAt, "Optional. No queue delivers the record earlier."),
      field("Enqueue once for", once, "Optional. Any text, such as an order number. A repeat stores nothing, until a day after the job is due."),
    ),
    h("button", { class: "main" }, "Produce the record"),
  );
  // A retry after an unknown outcome sends the same idempotency key, so that the record is stored only once.
  let sent = { body: null, idempotencyKey: null };
  onSubmit(form, async (send) => {
    const record = { headers: parseHeaders(headers.value) };
    if (key.value !== "") record.key = key.value;
    if (partition.value !== "") record.partition = Number(partition.value);
    if (deliverAt.value !== "") record.deliver_at = new Date(deliverAt.value).getTime();
    const withSchema = schema.input.checked;
    const json = tombstone.checked ? "null" : withSchema ? checkedJson(value.value) : JSON.stringify(value.value);
    const body = `{"records":[{"value":${json},${JSON.stringify(record).slice(1)}]}`;
    const target = path(["topics", topic, "records"], { encoding: withSchema ? "schema" : null, once: once.value || null });
    if (await schema.update()) throw new Error("nothing was stored, because the topic's schema has appeared or gone: check the form, and submit it again");

    if (body !== sent.body || target !== sent.target) sent = { body, target, idempotencyKey: randomKey() };
    const { body: response } = await send("POST", target, { body, headers: { "idempotency-key": sent.idempotencyKey } });
    sent = { body: null, idempotencyKey: null };

    const [{ partition: to, base_offset: offset }] = response.results;
    const id = h("code", null, `${response.topic_id}-${to}-${offset}`);
    const copy = h("button", { type: "button", click: () => copyText(id.textContent, id) }, "Copy the id");
    const written = response.duplicate ? "Nothing new was stored. The record was already written" : "Record written";
    const more = [h("p", { class: "job" }, "Job id: ", id, " ", copy), jobLinks(topic, { partition: to, offset }, signal)];
    return { text: `${written} to partition ${to} at offset ${count(offset)}.`, more };
  });
  return h("details", { class: "card", id: "produce", toggle: schema.update }, h("summary", null, "Produce a record"), form);
}

/** The choice to encode the value, which is made while the topic has a schema. `update` returns whether it has changed the choice. */
function schemaChoice(topic, signal) {
  const subject = `${topic}-value`;
  const input = h("input", { type: "checkbox" });
  const element = checkbox(`Encode the value from JSON with the latest schema of ${subject}`, input);
  let hadSchema = null;
  const update = async () => {
    const before = input.checked;
    const subjects = await read("GET", `registry/subjects?${new URLSearchParams({ subjectPrefix: subject })}`, { signal }).catch(() => null);
    // If the registry does not answer, the user decides.
    if (subjects && subjects.includes(subject) !== hadSchema) {
      hadSchema = input.checked = subjects.includes(subject);
      element.hidden = !hadSchema;
    }
    return input.checked !== before;
  };
  update();
  return { element, input, update };
}

/** Returns the text itself, because parsing rounds long numbers. */
function checkedJson(text) {
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    throw new Error(`the value is not JSON, which the schema needs: ${error.message}`, { cause: error });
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
