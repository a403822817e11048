// Resets the committed offsets of a group, after a preview.

import { call, path } from "./api.js";
import { Outcome, Table, announce, dialog, field, h, onSubmit, options } from "./dom.js";
import { count, counted } from "./format.js";

const POSITIONS = [
  ["earliest", "log start"],
  ["latest", "end"],
  ["timestamp", "time"],
  ["offset", "offset"],
  ["shift_by", "move by a number of records"],
];

export function resetButton(group) {
  return h("button", { type: "button", click: () => open(group) }, "Reset the offsets");
}

function open(group) {
  const topic = h("input", { autocomplete: "off", spellcheck: "false", placeholder: "all" });
  const position = h("select", { change: () => update() }, options(POSITIONS, "earliest"));
  const time = h("input", { type: "datetime-local", step: "1" });
  const number = h("input", { type: "number", step: "1" });
  const timeField = field("Time", time);
  const numberField = field("Number", number);
  const outcome = new Outcome();
  const form = h(
    "form",
    { autocomplete: "off" },
    h("p", null, "The group must have no members. Nothing is changed before you confirm the new offsets."),
    h("div", { class: "fields" }, field("Topic", topic), field("New position", position), timeField, numberField),
    h("button", { class: "main" }, "Preview"),
    outcome.element,
  );
  const preview = h("div");
  const update = () => {
    const kind = position.value;
    timeField.hidden = kind !== "timestamp";
    time.required = kind === "timestamp";
    numberField.hidden = kind !== "offset" && kind !== "shift_by";
    number.required = !numberField.hidden;
    number.min = kind === "offset" ? "0" : "";
  };
  update();
  const shown = dialog(`Reset the offsets of ${group}`, form, preview);
  form.addEventListener("input", () => preview.replaceChildren());
  const target = () => {
    const kind = position.value;
    if (kind === "timestamp") return { timestamp: new Date(time.value).getTime() };
    return kind === "offset" || kind === "shift_by" ? { [kind]: Number(number.value) } : kind;
  };
  onSubmit(form, outcome, async () => {
    const body = { topics: topic.value.trim() ? [topic.value.trim()] : [], to: target() };
    const send = (dryRun) => call("POST", path(["groups", group, "offsets", "reset"]), { body: { ...body, dry_run: dryRun } });
    const { offsets } = await send(true);
    preview.replaceChildren(confirmation(offsets, async () => {
      await send(false);
      shown.close();
      announce("Offsets reset.");
    }));
    preview.querySelector("button:not(.sort)")?.focus();
  });
  topic.focus();
}

/** The new offsets with the button that applies them. */
function confirmation(offsets, apply) {
  const table = new Table("New offsets", [
    { title: "Topic", head: true, cell: (row) => row.topic },
    { title: "Partition", number: true, cell: (row) => String(row.partition) },
    { title: "Offset", number: true, cell: (row) => (row.from === null ? "none" : count(row.from)) },
    { title: "New offset", number: true, cell: (row) => count(row.to) },
  ], (row) => `${row.topic} ${row.partition}`, "The group has no offsets to reset.");
  table.update(offsets);
  const outcome = new Outcome();
  const form = h("form", { class: "confirm" }, offsets.length > 0 ? h("button", { class: "danger" }, `Reset ${counted(offsets.length, "offset", "offsets")}`) : null, outcome.element);
  onSubmit(form, outcome, apply);
  return h("div", null, h("h3", null, "New offsets"), table.element, form);
}
