// Lists, creates, disables and deletes users, and changes their passwords.

import { ask, onSubmit } from "../actions/action.js";
import { get, path } from "../api.js";
import { field, h } from "../dom.js";
import { bytes } from "../format.js";
import { excerpt, wholeText } from "../record.js";
import { moment } from "../values/words.js";
import { rowButton, showSecret } from "../views/dialogs.js";
import { LIMITS, nameFilter, textInput } from "../views/inputs.js";
import { PagedTable } from "../views/paged.js";
import { snapshot } from "../views/refresh.js";
import { forAdministrators } from "./admin.js";
import { disable, disabledPrincipals, enable } from "./disabled.js";
import { sectionHref } from "./sections.js";

const PASSWORD_BYTES = 24;
const GENERATION = "Leave empty to generate one.";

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

export const users = forAdministrators(async ({ main, query, signal }) => {
  const contains = query.get("contains") ?? "";
  const load = async () => table.update((await allUsers(signal)).filter(({ name }) => name.includes(contains)));
  // The buttons of a row depend on these facts.
  const key = (/** @type {User} */ user) => JSON.stringify([user.name, user.isDisabledItself, hasPassword(user), hasQuotas(user)]);
  const table = new PagedTable("Users", columns(), key, contains ? "No user has such a name." : "There are no users yet.");
  const age = await snapshot(signal, load);
  main.append(nameFilter("users", contains), createForm(signal), age, table.element);
});

/**
 * @param {AbortSignal} [signal]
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

/** @returns {import("../views/refresh.js").Columns<User>} */
function columns() {
  return [
    { title: "User", head: true, fixed: true, cell: ({ name }) => h("a", { href: sectionHref("acls", { principal: `User:${name}` }) }, wholeText(name)) },
    { title: "Status", cell: state },
    { title: "Password", cell: (user) => (hasPassword(user) ? "set" : "none") },
    { title: "Groups", cell: ({ groups }) => excerpt(groups.join(", ") || "–", 0) },
    { title: "Last used", cell: (user) => (user.last_used ? moment(user.last_used) : "never"), sort: (user) => user.last_used ?? 0 },
    { title: "Written (month)", number: true, cell: (user) => bytes(user.this_month.bytes_in) },
    { title: "Read (month)", number: true, cell: (user) => bytes(user.this_month.bytes_out) },
    { title: "Actions", fixed: true, cell: (user) => h("div", { class: "actions" }, actions(user)) },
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
 * @returns {(HTMLElement | null)[]}
 */
function actions(user) {
  const { name, isDisabledItself } = user;
  const [verb, toggle] = isDisabledItself ? ["Enable", enable] : ["Disable", disable];
  return [
    rowButton("Password…", `Set the password of ${name}`, () => changePassword(user)),
    rowButton(`${verb}…`, `${verb} ${name}`, () => toggle(`User:${name}`)),
    hasPassword(user) || hasQuotas(user) ? rowButton("Delete…", `Delete ${name}`, () => remove(name)) : null,
  ];
}

/**
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
function createForm(signal) {
  const name = textInput(LIMITS.principal, { required: true });
  const password = passwordInput();
  const fields = h("div", { class: "fields" }, field("Name", name, "The user needs ACLs before it can do anything."), field("Password", password, GENERATION));
  const form = h("form", { autocomplete: "off" }, fields, h("button", { class: "main" }, "Create the user"));
  onSubmit(form, async (send) => {
    const wanted = name.value.trim().replace(/^User:/, "");
    const chosen = password.value;
    if (wanted === "") throw new Error("the name is empty");
    // The request would replace the password of an existing user.
    const exists = (await allUsers(signal)).some((user) => user.name === wanted);
    if (exists) throw new Error(`the user ${wanted} already exists: set its password in the list`);

    const reveal = await storePassword(send, wanted, chosen);
    form.reset();
    return { text: `The user ${wanted} was created.`, reveal };
  });
  return h("details", { class: "card" }, h("summary", null, "Create a user"), form);
}

/** @param {User} user */
function changePassword(user) {
  const password = passwordInput();
  const effect = hasPassword(user)
    ? " can no longer log in with the old password, and the connections that used it end within ten seconds."
    : " has no password. With one, it can log in without its identity provider.";
  ask({
    title: "Set the password?",
    content: [h("p", null, h("strong", null, wholeText(user.name)), effect), field("New password", password, GENERATION)],
    button: "Set the password",
    isHarmless: true,
    run: async (send) => ({ text: `The password of ${user.name} was set.`, reveal: await storePassword(send, user.name, password.value) }),
  });
}

/** @type {() => HTMLInputElement} */
const passwordInput = () => textInput(LIMITS.password, { type: "password", autocomplete: "new-password" });

/**
 * @param {import("../actions/action.js").Send} send
 * @param {string} user
 * @param {string} chosen if it is empty, a password is generated
 * @returns {Promise<(() => Promise<void>) | undefined>} the function that shows a generated password
 */
async function storePassword(send, user, chosen) {
  const octets = crypto.getRandomValues(new Uint8Array(PASSWORD_BYTES));
  const password = chosen || Array.from(octets, (octet) => octet.toString(16).padStart(2, "0")).join("");
  await send("PATCH", path(["users", user], null), { body: { password } });
  return chosen ? undefined : () => showSecret("password", password, null);
}

/** @param {string} name */
function remove(name) {
  ask({
    title: "Delete this user?",
    content: [
      h("p", null, "The password and the quotas of ", h("strong", null, wholeText(name)), " are deleted. This cannot be undone."),
      h("p", null, "Its ACLs stay, and apply to any later user with this name. It can still log in through an identity provider, unless you disable it."),
      h("p", null, "A user that has logged in stays in the list, with its usage."),
    ],
    button: "Delete the user",
    run: async (send) => {
      const isStored = (await allUsers()).some((user) => user.name === name && (hasPassword(user) || hasQuotas(user)));
      if (!isStored) return { text: `The user ${name} was already deleted.`, isUnexpected: true };

      await send("DELETE", path(["users", name], null));
      return { text: `The password and the quotas of ${name} were deleted.` };
    },
  });
}
