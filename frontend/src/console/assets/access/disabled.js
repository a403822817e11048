// Locks principals out, and admits them again.

import { ask } from "../actions/action.js";
import { get, path } from "../api.js";
import { field, h } from "../dom.js";
import { time } from "../format.js";
import { wholeText } from "../record.js";
import { rowButton } from "../views/dialogs.js";
import { LIMITS, nameFilter, textInput } from "../views/inputs.js";
import { PagedTable } from "../views/paged.js";
import { snapshot } from "../views/refresh.js";
import { forAdministrators } from "./admin.js";
import { principalInput, principalOf } from "./fields.js";

/** @typedef {{ principal: string, since: number, reason: string }} Disabled */

export const disabled = forAdministrators(async ({ main, query, signal }) => {
  const contains = query.get("contains") ?? "";
  const empty = contains ? "No disabled principal has such a name." : "No principal is disabled.";
  const table = new PagedTable("Disabled principals", COLUMNS, ({ principal }) => principal, empty);
  const age = await snapshot(signal, async () => table.update((await disabledPrincipals(signal)).filter(({ principal }) => principal.includes(contains))));
  const filter = nameFilter("disabled", contains);
  filter.append(h("button", { type: "button", class: "danger", click: () => disable(null) }, "Disable a principal…"));
  main.append(filter, age, table.element);
});

/** @type {(signal?: AbortSignal) => Promise<Disabled[]>} */
export const disabledPrincipals = async (signal) => (await get(["disabled-principals"], null, signal)).principals;

/** @type {(name: string) => Promise<boolean>} */
const isDisabled = async (name) => (await disabledPrincipals()).some(({ principal }) => principal === name);

/** @type {import("../views/refresh.js").Columns<Disabled>} */
const COLUMNS = [
  { title: "Principal", head: true, cell: ({ principal }) => wholeText(principal) },
  { title: "Since", cell: ({ since }) => time(since) },
  { title: "Reason", cell: ({ reason }) => wholeText(reason || "–") },
  { title: "Enable", fixed: true, cell: ({ principal }) => rowButton("Enable…", `Enable ${principal}`, () => enable(principal)) },
];

/** @param {string | null} initial */
export function disable(initial) {
  const name = principalInput(initial);
  const reason = textInput(LIMITS.note, { spellcheck: null });
  ask({
    title: "Disable a principal?",
    content: [
      h("p", null, "Within ten seconds, its requests are refused and its connections end. Its password, ACLs and quotas stay."),
      field("Principal", name, "User:NAME, User:ID for a token, or Group:NAME for all logins with this group."),
      field("Reason", reason, "Optional."),
    ],
    button: "Disable",
    run: async (send) => {
      const principal = principalOf(name);
      const body = { reason: reason.value.trim() };
      if (await isDisabled(principal)) return { text: `${principal} is already disabled. Nothing was changed.`, isUnexpected: true };
      await send("PUT", path(["disabled-principals", principal], null), { body });
      return { text: `${principal} was disabled.` };
    },
  });
}

/** @param {string} principal */
export function enable(principal) {
  ask({
    title: "Enable this principal?",
    content: [h("p", null, h("strong", null, wholeText(principal)), " can log in again with the same credentials. If they were stolen, replace them first.")],
    button: "Enable",
    isHarmless: true,
    run: async (send) => {
      if (!(await isDisabled(principal))) return { text: `${principal} is already enabled.`, isUnexpected: true };
      await send("DELETE", path(["disabled-principals", principal], null));
      return { text: `${principal} was enabled.` };
    },
  });
}
