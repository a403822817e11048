// Explains why a principal may or may not perform an operation.

import { onSubmit } from "../actions/action.js";
import { get } from "../api.js";
import { announce, definitions, field, h, options } from "../dom.js";
import { wholeText } from "../record.js";
import { describe } from "../tokens.js";
import { forAdministrators } from "./admin.js";
import { aclText, principalInput, principalOf, resourceFields, words } from "./fields.js";
import { sectionHref } from "./sections.js";

/** @typedef {{ allowed: boolean, groups: string[], acl?: import("./fields.js").Acl, grant?: object, disabled?: string }} Explanation */

/** The address holds the question, so that it can be shared. */
export const explain = forAdministrators(async ({ main, query, signal }) => {
  const principal = principalInput(query.get("principal"));
  const operation = h("select", null);
  const resource = resourceFields(query, null, (operations) => {
    operation.replaceChildren(...options(operations.map((name) => [name, words(name)]), operation.value || query.get("operation")));
  });
  const fields = [field("Principal", principal, "User:NAME, Group:NAME, or User:ID for a token."), ...resource.elements, field("Operation", operation, null)];
  const answer = h("div", null);
  const form = h("form", { class: "card" }, h("div", { class: "fields" }, fields), h("button", { class: "main" }, "Explain"));
  onSubmit(form, async () => {
    answer.replaceChildren();
    const name = resource.name.disabled ? [] : [["name", resource.name.value.trim()]];
    const question = { principal: principalOf(principal), operation: operation.value, resource_type: resource.type.value, ...Object.fromEntries(name) };
    history.replaceState(null, "", sectionHref("explain", question));
    const explanation = await get(["acls", "explain"], question, signal);
    answer.replaceChildren(...decision(question, explanation));
    announce(answer.firstChild.textContent);
  });
  // Refuses a caller who is no administrator before the form is filled in.
  await get(["acls", "explain"], { principal: "User:*", operation: "describe", resource_type: "cluster" }, signal);
  main.append(form, answer);
  if (query.has("operation")) form.requestSubmit();
});

/**
 * @param {{ principal: string, operation: string, resource_type: string, name?: string }} question
 * @param {Explanation} explanation
 * @returns {HTMLElement[]}
 */
function decision({ principal, operation, resource_type, name }, explanation) {
  const { allowed, groups } = explanation;
  const resource = name === undefined ? "the cluster" : `${words(resource_type)} ${name}`;
  const verdict = `${allowed ? "Allowed" : "Refused"}: ${words(operation)} on ${resource} for ${principal}`;
  const filter = { resource_type, ...(name === undefined ? {} : { applies_to: name }) };
  return [
    h("div", { class: allowed ? "health well" : "health ill" }, h("p", null, wholeText(verdict))),
    definitions([
      ["Decided by", cause(explanation)],
      ["Groups of the last login", wholeText(groups.join(", ") || "none")],
    ]),
    h("p", null, h("a", { href: sectionHref("acls", filter) }, "Show all ACLs on this resource")),
  ];
}

/**
 * @param {Explanation} explanation
 * @returns {HTMLElement | string}
 */
function cause({ acl, grant, disabled }) {
  if (disabled) return h("a", { href: sectionHref("disabled", { contains: disabled }) }, wholeText(`${disabled} is disabled`));
  if (acl) return h("a", { href: sectionHref("acls", { principal: acl.principal }) }, wholeText(`ACL: ${aclText(acl)}`));
  return grant ? wholeText(`Grant of the token: ${describe(grant)}`) : "No ACL or grant allows it";
}
