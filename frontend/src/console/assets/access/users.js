// Lists, creates, disables and deletes users, and changes their passwords.

import { call, get, path } from "../api.js";
import { Outcome, dialog, field, h, nameFilter, onSubmit } from "../dom.js";
import { bytes } from "../format.js";
import { copyText, excerpt, wholeText } from "../record.js";
import { moment } from "../values/words.js";
import { ask, rowButton } from "../views/dialogs.js";
import { PagedTable } from "../views/paged.js";
import { forAdministrators, reporter } from "./admin.js";
import { disable, disabledPrincipals, enable } from "./disabled.js";
import { textInput } from "./fields.js";
import { sectionHref } from "./sections.js";

const PASSWORD_BYTES = 24;

/**
 * @typedef {object} User
 * @property {string} name
 * @property {string[]} mechanisms
 * @property {Record<string, number | null>} quotas
 * @property {string[]} groups
 * @property {number} [last_used]
 * @property {boolean} disabled itself, or one of its groups
 * @property {boolean} isDisabledItself
 * @property {{ bytes_in: number, bytes_out: number }} this_month
 */
/** @typedef {(text: string) => Promise<void>} Report */

export const users = forAdministrators(async ({ main, query, signal }) => {
  const contains = query.get("contains") ?? "";
  const outcome = new Outcome();
  const load = async () => table.update((await allUsers(signal)).filter(({ name }) => name.includes(contains)));
  const report = reporter(outcome, load);
  // The buttons of a row depend on these facts.
  const key = (/** @type {User} */ user) => JSON.stringify([user.name, user.isDisabledItself, hasPassword(user), hasQuotas(user)]);
  const table = new PagedTable("Users", columns(report), key, contains ? "No user has such a name." : "There are no users yet.");
  await load();
  main.append(nameFilter("users", contains), createForm(report, signal), outcome.element, table.element);
});

/**
 * @param {AbortSignal} signal
 * @returns {Promise<User[]>}
 */
async function allUsers(signal) {
  /** @type {{ users: User[] }} */
  const { users } = await get(["users"], null, signal);
  const disabled = new Set(users.some((user) => user.disabled) ? (await disabledPrincipals(signal)).map(({ principal }) => principal) : []);
  return users.map((user) => ({ ...user, isDisabledItself: disabled.has(`User:${user.name}`) }));
}

/** @type {(user: User) => boolean} */
const hasPassword = ({ mechanisms }) => mechanisms.length > 0;

/** @type {(user: User) => boolean} */
const hasQuotas = ({ quotas }) => Object.values(quotas).some((limit) => limit !== null);

/**
 * @param {Report} report
 * @returns {import("../views/refresh.js").Columns<User>}
 */
function columns(report) {
  return [
    { title: "User", head: true, fixed: true, cell: ({ name }) => h("a", { href: sectionHref("acls", { principal: `User:${name}` }) }, wholeText(name)) },
    { title: "Status", cell: state },
    { title: "Password", cell: (user) => (hasPassword(user) ? "set" : "none") },
    { title: "Groups", cell: ({ groups }) => excerpt(groups.join(", ") || "–", 0) },
    { title: "Last used", cell: (user) => (user.last_used ? moment(user.last_used) : "never"), sort: (user) => user.last_used ?? 0 },
    { title: "Written (month)", number: true, cell: (user) => bytes(user.this_month.bytes_in) },
    { title: "Read (month)", number: true, cell: (user) => bytes(user.this_month.bytes_out) },
    { title: "Actions", fixed: true, cell: (user) => h("div", { class: "actions" }, actions(user, report)) },
  ];
}

/**
 * @param {User} user
 * @returns {HTMLElement | string}
 */
function state({ disabled, isDisabledItself }) {
  return disabled ? h("span", { class: "refused" }, isDisabledItself ? "disabled" : "in a disabled group") : "enabled";
}

/**
 * @param {User} user
 * @param {Report} report
 * @returns {(HTMLElement | null)[]}
 */
function actions(user, report) {
  const { name, isDisabledItself } = user;
  const [verb, toggle] = isDisabledItself ? ["Enable", enable] : ["Disable", disable];
  return [
    rowButton("Password…", `Set the password of ${name}`, () => changePassword(user, report)),
    rowButton(`${verb}…`, `${verb} ${name}`, () => toggle(`User:${name}`, report)),
    hasPassword(user) || hasQuotas(user) ? rowButton("Delete…", `Delete ${name}`, () => remove(name, report)) : null,
  ];
}

/**
 * @param {Report} report
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
function createForm(report, signal) {
  const [name, password] = [textInput(null, true), passwordField("Password")];
  const outcome = new Outcome();
  const fields = h("div", { class: "fields" }, field("Name", name, "The user needs ACLs before it can do anything."), password.element);
  const form = h("form", { autocomplete: "off" }, fields, h("button", { class: "main" }, "Create the user"), outcome.element);
  onSubmit(form, outcome, async () => {
    const wanted = name.value.trim().replace(/^User:/, "");
    if (wanted === "") throw new Error("the name is empty");
    // The request would replace the password of an existing user.
    const exists = (await allUsers(signal)).some((user) => user.name === wanted);
    if (exists) throw new Error(`the user ${wanted} already exists: set its password in the list`);
    await password.store(wanted);
    form.reset();
    await password.showIfGenerated();
    await report(`The user ${wanted} was created.`);
  });
  return h("details", { class: "card" }, h("summary", null, "Create a user"), form);
}

/**
 * @param {User} user
 * @param {Report} report
 * @returns {Promise<void>}
 */
async function changePassword(user, report) {
  const password = passwordField("New password");
  const effect = hasPassword(user)
    ? " can no longer log in with the old password, and the connections that used it end within ten seconds."
    : " has no password. With one, it can log in without its identity provider.";
  const isChanged = await ask({
    title: "Set the password?",
    content: [h("p", null, h("strong", null, wholeText(user.name)), effect), password.element],
    button: "Set the password",
    isHarmless: true,
    action: () => password.store(user.name),
  });
  if (!isChanged) return;
  await password.showIfGenerated();
  await report(`The password of ${user.name} was set.`);
}

/**
 * A field for a new password, which is generated if the field stays empty.
 * @param {string} label
 * @returns {{ element: HTMLElement, store: (user: string) => Promise<void>, showIfGenerated: () => Promise<void> }}
 */
function passwordField(label) {
  const input = h("input", { type: "password", autocomplete: "new-password", maxlength: "1024" });
  let generated = "";
  const store = async (/** @type {string} */ user) => {
    const octets = input.value === "" ? crypto.getRandomValues(new Uint8Array(PASSWORD_BYTES)) : [];
    generated = Array.from(octets, (octet) => octet.toString(16).padStart(2, "0")).join("");
    await call("PATCH", path(["users", user], null), { body: { password: input.value || generated } });
  };
  const showIfGenerated = async () => {
    if (generated === "") return;
    const secret = h("pre", { class: "secret", tabindex: "0", role: "group", "aria-label": "The password" }, generated);
    generated = "";
    const copy = h("button", { type: "button", class: "main", click: () => copyText(secret.textContent, secret) }, "Copy");
    const advice = h("p", null, "Copy the password now. It is not stored and cannot be shown again.");
    const shown = dialog("The new password", advice, secret, h("p", { class: "buttons" }, copy));
    await new Promise((resolve) => shown.addEventListener("close", resolve));
  };
  return { element: field(label, input, "Leave empty to generate one."), store, showIfGenerated };
}

/**
 * @param {string} name
 * @param {Report} report
 * @returns {Promise<void>}
 */
async function remove(name, report) {
  const isDeleted = await ask({
    title: "Delete this user?",
    content: [
      h("p", null, "The password and the quotas of ", h("strong", null, wholeText(name)), " are deleted. This cannot be undone."),
      h("p", null, "Its ACLs stay, and apply to any later user with this name. It can still log in through an identity provider, unless you disable it."),
      h("p", null, "A user that has logged in stays in the list, with its usage."),
    ],
    button: "Delete the user",
    action: () => call("DELETE", path(["users", name], null)),
  });
  if (isDeleted) await report(`The password and the quotas of ${name} were deleted.`);
}
