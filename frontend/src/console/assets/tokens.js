// Lists, creates and revokes access tokens.

import { ask, onSubmit } from "./actions/action.js";
import { get, path } from "./api.js";
import { Table, checkbox, field, h, options } from "./dom.js";
import { time } from "./format.js";
import { rowButton, showSecret } from "./views/dialogs.js";
import { LIMITS, textInput } from "./views/inputs.js";
import { snapshot } from "./views/refresh.js";

const DAY = 86_400_000;
const GRANTS_MAX = 64;
const LOCKOUT = "After that, no token can create tokens. Create another one in time, or one that never expires.";
// The operations of each kind of resource.
const OPERATIONS = {
  topics: ["read", "write", "create", "alter", "describe"],
  groups: ["group", "alter", "describe"],
  cluster: ["describe", "alter"],
  everything: ["admin"],
};

export async function tokens({ main, signal }) {
  const waiting = h("p", { class: "waiting" }, "Loading…");
  const table = new Table("Access tokens", columns(), (token) => token.id, "There are no tokens: access is open to every client.");
  const warning = h("p", { class: "notice" });
  let lastExpiry = 0;
  const load = async () => {
    const found = await all(signal);
    table.update(found);
    lastExpiry = found.filter(isAdministrator).reduce((last, token) => Math.max(last, token.expires ?? Infinity), 0);
    warning.hidden = lastExpiry === 0 || lastExpiry === Infinity;
    warning.textContent = warning.hidden ? "" : `The last administrator's token expires at ${time(lastExpiry)}. ${LOCKOUT}`;
  };
  main.append(waiting);
  const age = await snapshot(signal, load).finally(() => waiting.remove());
  main.append(age, warning, table.element, createForm(() => lastExpiry));
}

function isAdministrator({ grants }) {
  return grants.some(({ operations }) => operations.includes("admin"));
}

async function all(signal) {
  const found = [];
  let after = null;
  do {
    const response = await get(["tokens"], { after }, signal);
    found.push(...response.tokens);
    after = response.next_after;
  } while (after);
  return found;
}

function columns() {
  return [
    { title: "Token", head: true, mono: true, cell: (token) => token.id },
    { title: "Description", kind: "prose", cell: (token) => token.description || "–" },
    { title: "Permissions", cell: (token) => token.grants.map(describe).join("; ") },
    { title: "Created", cell: (token) => time(token.created) },
    { title: "Expires", cell: (token) => (token.expires ? time(token.expires) : "never") },
    { title: "Last used", cell: (token) => (token.last_used ? time(token.last_used) : "never") },
    { title: "Revoke", fixed: true, cell: (token) => rowButton("Revoke…", `Revoke ${token.description || token.id}`, () => revoke(token)) },
  ];
}

export function describe(grant) {
  if (grant.operations.includes("admin")) return "everything";
  const names = (kind, { name, prefix }) => {
    if (name !== undefined) return `${kind} ${name}`;
    return prefix === "" ? `all ${kind}s` : `${kind}s ${prefix}*`;
  };
  const on = [
    grant.topics ? names("topic", grant.topics) : null,
    grant.groups ? names("group", grant.groups) : null,
    grant.cluster ? "the cluster" : null,
  ].filter(Boolean);
  return `${grant.operations.join(", ")} on ${on.join(" and ")}`;
}

function revoke(token) {
  const name = token.description || token.id;
  ask({
    title: "Revoke this token?",
    content: [h("p", null, "Requests with ", h("strong", null, name), " (", h("code", null, token.id), ") will be rejected within ten seconds. This cannot be undone.")],
    button: "Revoke",
    run: async (send) => {
      await send("DELETE", path(["tokens", token.id]));
      return { text: `The token ${name} was revoked.` };
    },
  });
}

/** `lastExpiry` returns until when the cluster has an administrator's token. */
function createForm(lastExpiry) {
  const description = textInput(LIMITS.note, { spellcheck: null });
  const expires = h("select", null, options([["", "never"], [DAY, "in a day"], [30 * DAY, "in 30 days"], [90 * DAY, "in 90 days"], [365 * DAY, "in a year"]].map(([value, text]) => [String(value), text]), String(90 * DAY)));
  const grants = h("div");
  const warning = h("p", { class: "notice", role: "status" });
  const update = () => {
    const end = expires.value === "" ? Infinity : Date.now() + Number(expires.value);
    const isAdmin = [...grants.querySelectorAll("[name=on]")].some(({ value }) => value === "everything");
    warning.hidden = !isAdmin || end === Infinity || end <= lastExpiry();
    warning.textContent = warning.hidden ? "" : `No other administrator's token outlasts this one, which expires ${expires.selectedOptions[0].text}. ${LOCKOUT}`;
    more.hidden = grants.children.length >= GRANTS_MAX;
    for (const button of grants.querySelectorAll("button")) button.hidden = grants.children.length === 1;
  };
  const remove = (fieldset) => {
    fieldset.remove();
    update();
    more.focus();
  };
  const add = () => {
    grants.append(grantFields(remove));
    update();
  };
  const more = h("button", { type: "button", click: () => (add(), grants.lastChild.querySelector("select").focus()) }, "Add another permission");
  const form = h(
    "form",
    { autocomplete: "off", change: update },
    h("div", { class: "fields" }, field("Description", description), field("Expires", expires)),
    grants,
    warning,
    h("p", { class: "buttons" }, more, h("button", { class: "main" }, "Create the token")),
  );
  add();
  onSubmit(form, async (send) => {
    const body = { description: description.value, grants: [...grants.children].map(read) };
    if (expires.value !== "") body.expires_in_ms = Number(expires.value);
    const reminder = warning.hidden ? null : h("p", { class: "notice" }, warning.textContent);
    const { body: created } = await send("POST", path(["tokens"]), { body });
    form.reset();
    grants.replaceChildren();
    add();
    // After the first token, the next request may require it, and the sign-in form would close the dialog.
    return { text: `The token ${body.description || created.id} was created.`, reveal: () => showSecret("token", created.token, reminder) };
  });
  return h("details", { class: "card" }, h("summary", null, "Create a token"), form);
}

function grantFields(remove) {
  const on = h("select", { name: "on" }, options([["topics", "topics"], ["groups", "groups"], ["cluster", "the cluster"], ["everything", "everything (administrator)"]], "topics"));
  const which = h("select", { name: "which" }, options([["prefix", "by name prefix"], ["name", "by exact name"]]));
  const name = textInput(LIMITS.name, { name: "name" });
  const boxes = h("div", { class: "ticks" });
  const whichField = field("Selection", which);
  const nameField = field("Name or prefix", name, "An empty prefix selects all.");
  const update = () => {
    const hasName = on.value === "topics" || on.value === "groups";
    whichField.hidden = !hasName;
    nameField.hidden = !hasName;
    const operations = OPERATIONS[on.value];
    const checked = operations.length === 1;
    boxes.replaceChildren(...operations.map((operation) => checkbox(operation, h("input", { type: "checkbox", value: operation, checked }))));
  };
  on.addEventListener("change", update);
  update();
  const button = h("button", { type: "button", click: () => remove(fieldset) }, "Remove this permission");
  const fieldset = h("fieldset", null, h("legend", null, "Permission"), h("div", { class: "fields" }, field("Resource", on), whichField, nameField), boxes, button);
  return fieldset;
}

function read(fieldset) {
  const value = (name) => fieldset.querySelector(`[name=${name}]`).value;
  const operations = [...fieldset.querySelectorAll("input[type=checkbox]:checked")].map((box) => box.value);
  if (operations.length === 0) throw new Error("select at least one operation");
  const on = value("on");
  if (on === "everything") return { operations };
  if (on === "cluster") return { operations, cluster: true };
  return { operations, [on]: { [value("which")]: value("name").trim() } };
}
