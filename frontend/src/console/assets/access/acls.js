// Lists, filters, adds and deletes ACLs.

import { actionButton, ask, onSubmit } from "../actions/action.js";
import { get, path } from "../api.js";
import { checkbox, field, h, options } from "../dom.js";
import { counted } from "../format.js";
import { wholeText } from "../record.js";
import { rowButton } from "../views/dialogs.js";
import { LIMITS, textInput } from "../views/inputs.js";
import { PagedTable } from "../views/paged.js";
import { snapshot } from "../views/refresh.js";
import { forAdministrators } from "./admin.js";
import { CLUSTER_NAME, OPERATIONS, RESOURCE_TYPES, aclText, principalInput, principalOf, resourceFields, resourceText, words } from "./fields.js";
import { sectionHref } from "./sections.js";

const FILTERS = ["principal", "resource_type", "applies_to", "operation", "permission"];
const PERMISSIONS = ["allow", "deny"].map((name) => [name, name]);

/** @typedef {import("./fields.js").Acl} Acl */

export const acls = forAdministrators(async ({ main, query, signal }) => {
  const filter = Object.fromEntries([...query].filter(([name, value]) => FILTERS.includes(name) && value !== ""));
  const empty = Object.keys(filter).length > 0 ? "No ACL matches the filter." : "There are no ACLs yet.";
  const table = new PagedTable("ACLs", columns(), (acl) => JSON.stringify(acl), empty);
  const load = async () => table.update((await get(["acls"], filter, signal)).acls);
  const [{ principal }, age] = await Promise.all([get(["whoami"], null, signal), snapshot(signal, load)]);
  if (!principal) main.append(h("p", { class: "notice" }, "This cluster requires no login. ACLs do not restrict anonymous callers."));
  main.append(filterForm(query), addForm(query), age, table.element);
});

/** @returns {import("../views/refresh.js").Columns<Acl>} */
function columns() {
  return [
    { title: "Principal", head: true, fixed: true, cell: ({ principal }) => h("a", { href: sectionHref("acls", { principal }) }, wholeText(principal)) },
    { title: "Permission", cell: ({ permission }) => h("span", { class: permission === "deny" && "refused" }, permission) },
    { title: "Operation", cell: ({ operation }) => words(operation) },
    { title: "Resource", cell: (acl) => wholeText(resourceText(acl)) },
    { title: "Delete", fixed: true, cell: (acl) => rowButton("Delete…", `Delete ${aclText(acl)}`, () => remove(acl)) },
  ];
}

/**
 * @param {URLSearchParams} query
 * @returns {HTMLElement}
 */
function filterForm(query) {
  /** @type {(name: string) => HTMLElement} */
  const input = (name) => textInput(LIMITS.principal, { name, type: "search", value: query.get(name) });
  /** @type {(name: string, choices: string[][]) => HTMLElement} */
  const select = (name, choices) => h("select", { name }, options([["", "any"], ...choices], query.get(name)));
  const operations = [...new Set(Object.values(OPERATIONS).flat()), "all"].map((name) => [name, words(name)]);
  const form = h(
    "form",
    { class: "row", role: "search" },
    field("Principal", input("principal"), null),
    field("Resource", select("resource_type", RESOURCE_TYPES), null),
    field("Applies to the name", input("applies_to"), null),
    field("Operation", select("operation", operations), null),
    field("Permission", select("permission", PERMISSIONS), null),
    h("button", null, "Filter"),
  );
  form.elements.principal.placeholder = "User:NAME";
  form.addEventListener("submit", (/** @type {Event} */ event) => {
    event.preventDefault();
    const entries = FILTERS.map((name) => [name, form.elements[name].value.trim()]);
    location.hash = sectionHref("acls", Object.fromEntries(entries.filter(([, value]) => value !== "")));
  });
  return form;
}

/**
 * @param {URLSearchParams} query
 * @returns {HTMLElement}
 */
function addForm(query) {
  const principal = principalInput(query.get("principal"));
  const permission = h("select", null, options(PERMISSIONS, "allow"));
  const boxes = h("div", { class: "ticks" });
  const resource = resourceFields(query, "A final * makes it a prefix, and * alone selects all.", (operations) => {
    boxes.replaceChildren(...[...operations, "all"].map((value) => checkbox(words(value), h("input", { type: "checkbox", name: "operation", value }))));
  });
  const principalField = field("Principal", principal, "User:NAME, Group:NAME, or User:* for all logins and tokens.");
  const form = h(
    "form",
    { autocomplete: "off" },
    h("div", { class: "fields" }, principalField, field("Permission", permission, "A deny overrides every allow, except admin."), resource.elements),
    h("fieldset", null, h("legend", null, "Operations"), boxes),
    h("button", { class: "main" }, "Add the ACLs"),
  );
  onSubmit(form, async (send) => {
    const common = { principal: principalOf(principal), permission: permission.value, ...resourceOf(resource.type.value, resource.name.value.trim()) };
    const wanted = new FormData(form).getAll("operation").map((operation) => ({ ...common, operation: String(operation) }));
    if (wanted.length === 0) throw new Error("select at least one operation");

    const result = await add(send, wanted);
    for (const box of boxes.querySelectorAll("input")) box.checked = false;
    return result;
  });
  return h("details", { class: "card" }, h("summary", null, "Add ACLs"), form);
}

/**
 * Reads a name as `carnax acl add` does.
 * @param {string} resource_type
 * @param {string} text
 * @returns {Pick<Acl, "resource_type" | "pattern" | "name">}
 */
function resourceOf(resource_type, text) {
  if (resource_type === "cluster") return { resource_type, pattern: "literal", name: CLUSTER_NAME };
  const isPrefix = text.length > 1 && text.endsWith("*");
  return { resource_type, pattern: isPrefix ? "prefixed" : "literal", name: isPrefix ? text.slice(0, -1) : text };
}

/**
 * The server ignores ACLs that exist already, or no longer, and does not say so.
 * @param {string} principal
 * @returns {Promise<(acl: Acl) => boolean>} whether an ACL of this principal exists
 */
async function existing(principal) {
  const texts = new Set((await get(["acls"], { principal }, undefined)).acls.map(aclText));
  return (acl) => texts.has(aclText(acl));
}

/**
 * @param {import("../actions/action.js").Send} send
 * @param {Acl[]} wanted of one principal
 * @returns {Promise<import("../actions/action.js").Result>}
 */
async function add(send, wanted) {
  const [{ principal }] = wanted;
  const notes = wanted.filter(await existing(principal)).map((acl) => `Already exists: ${aclText(acl)}`);
  await send("POST", path(["acls"], null), { body: { add: wanted } });
  return { text: `Added ${counted(wanted.length - notes.length, "ACL", "ACLs")} for ${principal}.`, notes };
}

/** @param {Acl} acl */
function remove(acl) {
  const effect = acl.permission === "deny" ? "Without this deny, any matching allow or grant applies." : "Requests that only this ACL allows are refused.";
  ask({
    title: "Delete this ACL?",
    content: [h("p", null, h("strong", null, wholeText(aclText(acl)))), h("p", null, effect, " The change takes up to ten seconds.")],
    button: "Delete the ACL",
    run: async (send) => {
      if (!(await existing(acl.principal))(acl)) return { text: "The ACL was already deleted.", isUnexpected: true };
      await send("POST", path(["acls"], null), { body: { remove: [acl] } });
      return { text: `The ACL was deleted: ${aclText(acl)}`, more: [actionButton("Undo", (send) => add(send, [acl]))] };
    },
  });
}
