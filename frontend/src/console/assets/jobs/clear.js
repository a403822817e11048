// Purges or resets a queue, after a confirmation that says what is lost.

import { ask } from "../actions/action.js";
import { path } from "../api.js";
import { field, h, options } from "../dom.js";
import { capitalized } from "../values/words.js";
import { LIMITS, textInput } from "../views/inputs.js";
import { dryRun, removal } from "../views/removal.js";

const POSITIONS = [
  ["latest", "the end: skip all jobs"],
  ["earliest", "the log start: run all jobs again"],
];

/**
 * @param {string} queue
 * @returns {HTMLElement[]}
 */
export function clearButtons(queue) {
  return [h("button", { type: "button", click: () => purge(queue) }, "Purge…"), h("button", { type: "button", click: () => reset(queue) }, "Reset…")];
}

/** @param {string} queue */
function purge(queue) {
  const loss = removal(dryRun({ method: "POST", parts: ["queues", queue, "purge"] }));
  const rest = "Jobs that arrive before you confirm are cancelled too. The records stay in their topics, and other queues are not affected.";
  confirm(queue, "Purge", [loss, h("p", null, rest)], () => undefined);
}

/** @param {string} queue */
function reset(queue) {
  const loss = h("div", null);
  const body = () => ({ to: to.value });
  const update = () => loss.replaceChildren(removal(dryRun({ method: "POST", parts: ["queues", queue, "reset"], body: body() })));
  const to = h("select", { change: update }, options(POSITIONS, "latest"));
  update();
  const rest = "Attempts, errors and changed delivery times are lost. Workers cannot acknowledge the jobs that they have.";
  confirm(queue, "Reset", [field("New position", to, null), loss, h("p", null, rest)], body);
}

/**
 * @param {string} queue
 * @param {"Purge" | "Reset"} verb
 * @param {HTMLElement[]} content
 * @param {() => object | undefined} body
 */
function confirm(queue, verb, content, body) {
  const route = verb.toLowerCase();
  const input = textInput(LIMITS.name, { required: true });
  /** @type {import("../actions/action.js").Run} */
  const run = async (send) => {
    if (input.value.trim() !== queue) throw new Error(`wrong name: type ${queue} to ${route} this queue`);
    const response = await send("POST", path(["queues", queue, route], null), { body: body() }).catch((error) => {
      // A repetition would also affect newer jobs, so it needs a new confirmation.
      if (error.sideEffects === "possible") input.value = "";
      throw error;
    });
    const { warning } = response.body;
    return { text: `The queue was ${verb === "Purge" ? "purged" : "reset"}.`, more: [warning && h("p", null, `${capitalized(warning)}.`)] };
  };
  const fields = [...content, field("Name of the queue", input, "Type the name to confirm.")];
  ask({ title: `${verb} the queue?`, content: fields, button: `${verb} the queue`, run });
}
