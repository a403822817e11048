// Changes the configuration of a topic.

import { actionButton, ask, onSubmit } from "./actions/action.js";
import { get, path } from "./api.js";
import { dialog, field, h } from "./dom.js";
import { settingInput } from "./values/words.js";
import { askToDelete } from "./views/deleted.js";
import { LIMITS, textInput } from "./views/inputs.js";
import { dryRun, removal } from "./views/removal.js";
import { ROWS_OUTLIVE } from "./views/tables.js";

const MODE_CHANGE = "The table keeps its rows and columns. In new rows, the columns of the earlier mode are null, until you rebuild the table.";

/** The buttons that open the dialogs; `shown` returns the topic as the page shows it. */
export function topicActions(shown, signal) {
  return h(
    "p",
    { class: "buttons" },
    actionButton("Edit the configuration", async () => edit(await get(["topics", shown().name], null, signal))),
    h("button", { type: "button", click: () => askToDelete(shown(), signal) }, "Delete the topic"),
  );
}

/** Null unless an existing table may get another mode. A paused one does not show its former mode. */
async function modeWarning({ name, config }, mode) {
  if (!mode || mode === "off") return null;
  if ((config["table.mode"] ?? "off") !== "off") return MODE_CHANGE;

  const { tables: [first] } = await get(["tables"], { prefix: name, limit: 1 });
  return first?.topic === name ? `The table is paused. Check that ${mode} was its mode before. Otherwise: ${MODE_CHANGE}` : null;
}

function edit(topic) {
  const partitions = h("input", { type: "number", min: String(topic.partitions), max: "10000", required: true, value: String(topic.partitions) });
  const inputs = Object.entries(topic.config).map(([key, stored]) => {
    const value = settingInput(key, String(stored));
    return [key, value, textInput(LIMITS.setting, { value })];
  });
  const form = h(
    "form",
    { autocomplete: "off" },
    h("p", null, "An empty field restores the default, and -1 means unlimited. Write durations as 90s, 15m, 12h or 7d, and sizes as 512KiB or 2GiB."),
    field("partitions", partitions, "The number cannot be reduced. More partitions change the partition of a key."),
    h("div", { class: "fields" }, inputs.map(([key, , input]) => field(key, input, key === "table.mode" ? ROWS_OUTLIVE : null))),
    h("button", { class: "main" }, "Save"),
  );
  const shown = dialog(`Configuration of ${topic.name}`, form);
  onSubmit(form, async (send) => {
    const edited = inputs.filter(([, value, input]) => input.value.trim() !== value);
    const body = { config: Object.fromEntries(edited.map(([key, , input]) => [key, input.value.trim() || null])) };
    if (Number(partitions.value) !== topic.partitions) body.partitions = Number(partitions.value);
    const changes = edited.map(([key, value, input]) => `${key} from ${value || "empty"} to ${input.value.trim() || "the default"}`);
    if (body.partitions) changes.unshift(`partitions from ${topic.partitions} to ${body.partitions}`);
    if (changes.length === 0) return { text: "Nothing was changed.", isUnexpected: true };

    const request = { method: "PATCH", parts: ["topics", topic.name], body, headers: { "carnax-topic-id": topic.topic_id } };
    const save = async (send) => {
      await send(request.method, path(request.parts), request);
      shown.close();
      return { text: `The configuration was saved: ${changes.join(", ")}.` };
    };
    const counting = dryRun(request);
    // The request itself reports an invalid value. After another failure, the user decides without counts.
    const isHarmless = await counting.then(({ removes }) => Object.values(removes).every((number) => number === 0), (error) => error.code === "invalid_value");
    const warning = await modeWarning(topic, body.config["table.mode"]);
    // Closing the dialog withdraws the change.
    if (!shown.open) return;
    if (isHarmless && !warning) return save(send);

    const content = [h("p", { class: "subject" }, `${topic.name}: ${changes.join(", ")}`), warning ? h("p", null, warning) : null, isHarmless ? null : removal(counting)];
    if (isHarmless) ask({ title: "Change the mode of the table?", content, button: "Change the mode", run: save });
    else ask({ title: "Save a change that can remove data?", content, button: "Save and remove", run: save });
  });
  partitions.focus();
}
