// Lists, creates and revokes access tokens.

import { call, get, path } from "./api.js";
import { Outcome, Table, announce, checkbox, dialog, failure, field, h, onSubmit, options } from "./dom.js";
import { time } from "./format.js";
import { copyText } from "./record.js";

const DAY = 86_400_000;
const PAGES_MAX = 20;
// The operations of each kind of resource.
const OPERATIONS = {
  topics: ["read", "write", "create", "alter", "describe"],
  groups: ["group", "alter", "describe"],
  cluster: ["describe", "alter"],
  everything: ["admin"],
};

export async function tokens({ main, signal }) {
  const problem = h("div");
  const waiting = h("p", { class: "waiting" }, "Loading…");
  const table = new Table("Access tokens", columns((token) => revoke(token, load)), (token) => token.id, "There are no tokens: access is open to every client.");
  table.element.hidden = true;
  const load = async () => {
    table.update(await all(signal));
    table.element.hidden = false;
    problem.replaceChildren();
  };
  main.append(problem, waiting, table.element, createForm(load));
  try {
    await load();
  } catch (error) {
    if (!signal.aborted) problem.replaceChildren(failure(error));
  } finally {
    waiting.remove();
  }
}

async function all(signal) {
  const found = [];
  let after = null;
  for (let page = 0; page < PAGES_MAX; page += 1) {
    const response = await get(["tokens"], { after }, signal);
    found.push(...response.tokens);
    after = response.next_after ?? null;
    if (after === null) break;
  }
  return found;
}

function columns(remove) {
  return [
    { title: "Token", head: true, mono: true, cell: (token) => token.id },
    { title: "Description", kind: "prose", cell: (token) => token.description || "–" },
    { title: "Permissions", cell: (token) => token.grants.map(describe).join("; ") },
    { title: "Created", cell: (token) => time(token.created) },
    { title: "Expires", cell: (token) => (token.expires ? time(token.expires) : "never") },
    { title: "Last used", cell: (token) => (token.last_used ? time(token.last_used) : "never") },
    {
      title: "Revoke",
      fixed: true,
      cell: (token) => h("button", { type: "button", "aria-label": `Revoke ${token.description || token.id}`, click: () => remove(token) }, "Revoke…"),
    },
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

function revoke(token, done) {
  const outcome = new Outcome();
  const form = h("form", null, h("button", { class: "danger" }, "Revoke"), outcome.element);
  const shown = dialog(
    "Revoke this token?",
    h("p", null, "Requests with ", h("strong", null, token.description || token.id), " (", h("code", null, token.id), ") will be rejected within ten seconds. This cannot be undone."),
    form,
  );
  onSubmit(form, outcome, async () => {
    await call("DELETE", path(["tokens", token.id]));
    shown.close();
    announce("Token revoked.");
    await done();
  });
}

function createForm(done) {
  const description = h("input", { autocomplete: "off", maxlength: "200" });
  const expires = h("select", null, options([["", "never"], [DAY, "in a day"], [30 * DAY, "in 30 days"], [90 * DAY, "in 90 days"], [365 * DAY, "in a year"]].map(([value, text]) => [String(value), text]), String(90 * DAY)));
  const grants = h("div");
  const add = () => grants.append(grantFields());
  const outcome = new Outcome();
  const form = h(
    "form",
    { autocomplete: "off" },
    h("div", { class: "fields" }, field("Description", description), field("Expires", expires)),
    grants,
    h("p", { class: "buttons" }, h("button", { type: "button", click: add }, "Add another permission"), h("button", { class: "main" }, "Create the token")),
    outcome.element,
  );
  add();
  onSubmit(form, outcome, async () => {
    const body = { description: description.value, grants: [...grants.children].map(read) };
    if (expires.value !== "") body.expires_in_ms = Number(expires.value);
    const created = await call("POST", path(["tokens"]), { body });
    form.reset();
    grants.replaceChildren();
    add();
    await showSecret(created);
    await done();
  });
  return h("details", { class: "card" }, h("summary", null, "Create a token"), form);
}

function grantFields() {
  const on = h("select", { name: "on" }, options([["topics", "topics"], ["groups", "groups"], ["cluster", "the cluster"], ["everything", "everything (administrator)"]], "topics"));
  const which = h("select", { name: "which" }, options([["prefix", "by name prefix"], ["name", "by exact name"]]));
  const name = h("input", { name: "name", autocomplete: "off", spellcheck: "false" });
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
  return h("fieldset", null, h("legend", null, "Permission"), h("div", { class: "fields" }, field("Resource", on), whichField, nameField), boxes);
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

/**
 * Shows the secret, which the server does not store, until the dialog is closed. No request is sent meanwhile: after the first token was
 * created, the response may require one, and the sign-in form would close the dialog.
 */
function showSecret(created) {
  const secret = h("pre", { class: "secret", tabindex: "0", role: "group", "aria-label": "The token" }, created.token);
  const shown = dialog(
    "The new token",
    h("p", null, "Copy the token now. It is not stored and cannot be shown again."),
    secret,
    h("p", { class: "buttons" }, h("button", { type: "button", class: "main", click: () => copyText(created.token, secret) }, "Copy")),
  );
  return new Promise((resolve) => {
    shown.addEventListener("close", () => {
      secret.replaceChildren();
      resolve();
    });
  });
}
