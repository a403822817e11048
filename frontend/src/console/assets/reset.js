// Resets the committed offsets of a group, after a preview.

import { onSubmit } from "./actions/action.js";
import { path, read } from "./api.js";
import { Table, dialog, field, h, options } from "./dom.js";
import { count, counted } from "./format.js";
import { LIMITS, NUMBER_MAX, textInput, timeField, timeInput } from "./views/inputs.js";

/** The server commits this many offsets atomically. */
const COMMIT_OFFSETS_MAX = 1_000;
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
  const topic = textInput(LIMITS.name, { placeholder: "all" });
  const position = h("select", { change: () => update() }, options(POSITIONS, "earliest"));
  const time = timeInput();
  const number = h("input", { type: "number", step: "1", max: NUMBER_MAX });
  const whenField = timeField("Time", time);
  const numberField = field("Number", number);
  const form = h(
    "form",
    { autocomplete: "off" },
    h("p", null, "The group must have no members. Nothing is changed before you confirm the new offsets."),
    h("div", { class: "fields" }, field("Topic", topic), field("New position", position), whenField, numberField),
    h("button", { class: "main" }, "Preview"),
  );
  const preview = h("div");
  const update = () => {
    const kind = position.value;
    time.disabled = whenField.hidden = kind !== "timestamp";
    time.required = true;
    number.disabled = numberField.hidden = kind !== "offset" && kind !== "shift_by";
    number.required = true;
    number.min = kind === "offset" ? 0 : -NUMBER_MAX;
  };
  update();
  dialog(`Reset the offsets of ${group}`, form, preview);
  form.addEventListener("input", () => preview.replaceChildren());
  const target = () => {
    const kind = position.value;
    if (kind === "timestamp") return { timestamp: new Date(time.value).getTime() };
    return kind === "offset" || kind === "shift_by" ? { [kind]: Number(number.value) } : kind;
  };
  const request = () => JSON.stringify({ topics: topic.value.trim() ? [topic.value.trim()] : [], to: target(), dry_run: true });
  onSubmit(form, async () => {
    const body = request();
    const plan = () => read("POST", path(["groups", group, "offsets", "reset"]), { body });
    const { offsets } = await plan();
    if (body !== request()) return;
    preview.replaceChildren(confirmation(offsets, async (send) => {
      // Unlike an offset commit, this refuses a group with any member.
      await plan();
      return commit(send, group, offsets);
    }));
    preview.querySelector("h3").focus();
  });
  topic.focus();
}

/** Commits the offsets that were shown: a second reset would compute others. One that has changed since then is refused. */
async function commit(send, group, shown) {
  for (let done = 0; done < shown.length; done += COMMIT_OFFSETS_MAX) {
    const offsets = shown.slice(done, done + COMMIT_OFFSETS_MAX).map(({ topic, partition, from, to }) => ({ topic, partition, from: from ?? null, offset: to }));
    try {
      await send("POST", path(["groups", group, "offsets"]), { body: { offsets } });
    } catch (error) {
      if (error.code === "condition_failed") error.detail = error.message = "an offset has changed since the preview: preview again";
      if (done === 0) throw error;
      return { text: `Only the first ${count(done)} of ${count(shown.length)} offsets are known to be reset.`, notes: [error.message] };
    }
  }
  return { text: `${counted(shown.length, "offset was", "offsets were")} reset.` };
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
  const form = h("form", { class: "confirm" }, offsets.length > 0 ? h("button", { class: "danger" }, `Reset ${counted(offsets.length, "offset", "offsets")}`) : null);
  onSubmit(form, apply);
  return h("div", null, h("h3", { tabindex: "-1" }, "New offsets"), table.element, form);
}
