// Purges or resets a queue, after a confirmation that says what is lost.

import { call, path } from "../api.js";
import { field, h, options } from "../dom.js";
import { ask } from "../views/dialogs.js";
import { dryRun, removal } from "../views/removal.js";

const POSITIONS = [
  ["latest", "the end: skip all jobs"],
  ["earliest", "the log start: run all jobs again"],
];

/**
 * @param {string} queue
 * @param {import("../dom.js").Outcome} outcome
 * @returns {HTMLElement[]}
 */
export function clearButtons(queue, outcome) {
  /** @type {(text: string, action: typeof purge, done: string) => HTMLElement} */
  const button = (text, action, done) => {
    const click = async () => {
      outcome.clear();
      if (await action(queue)) outcome.succeeded(done);
    };
    return h("button", { type: "button", click }, text);
  };
  return [button("Purge…", purge, "The queue was purged."), button("Reset…", reset, "The queue was reset.")];
}

/**
 * @param {string} queue
 * @returns {Promise<boolean>}
 */
function purge(queue) {
  const loss = removal(dryRun({ method: "POST", parts: ["queues", queue, "purge"] }));
  const rest = "Jobs that arrive before you confirm are cancelled too. The records stay in their topics, and other queues are not affected.";
  return confirm(queue, "Purge", [loss, h("p", null, rest)], () => undefined);
}

/**
 * @param {string} queue
 * @returns {Promise<boolean>}
 */
function reset(queue) {
  const loss = h("div", null);
  const body = () => ({ to: to.value });
  const update = () => loss.replaceChildren(removal(dryRun({ method: "POST", parts: ["queues", queue, "reset"], body: body() })));
  const to = h("select", { change: update }, options(POSITIONS, "latest"));
  update();
  const rest = "Attempts, errors and changed delivery times are lost. Workers cannot acknowledge the jobs that they have.";
  return confirm(queue, "Reset", [field("New position", to, null), loss, h("p", null, rest)], body);
}

/**
 * @param {string} queue
 * @param {"Purge" | "Reset"} verb
 * @param {HTMLElement[]} content
 * @param {() => object | undefined} body
 * @returns {Promise<boolean>}
 */
function confirm(queue, verb, content, body) {
  const route = verb.toLowerCase();
  const input = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  const advice = `The ${route} may have taken effect. Check the counts first: a second one also affects newer jobs.`;
  const warning = h("p", { class: "notice", hidden: true }, advice);
  const action = async () => {
    if (input.value.trim() !== queue) throw new Error(`wrong name: type ${queue} to ${route} this queue`);
    await call("POST", path(["queues", queue, route], null), { body: body() }).catch((error) => {
      if (error.sideEffects === "possible") [warning.hidden, input.value] = [false, ""];
      throw error;
    });
  };
  const fields = [...content, field("Name of the queue", input, "Type the name to confirm."), warning];
  return ask({ title: `${verb} the queue?`, content: fields, button: `${verb} the queue`, action });
}
