// The fields that name a principal or a resource, and ACLs as text.

import { field, h, options } from "../dom.js";
import { LIMITS, textInput } from "../views/inputs.js";

export const CLUSTER_NAME = "kafka-cluster";
/** @type {Record<string, string[]>} The operations that requests need on each type of resource. */
export const OPERATIONS = {
  topic: ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"],
  group: ["read", "delete", "describe", "describe_configs", "alter_configs"],
  transactional_id: ["write", "describe"],
  cluster: ["describe", "describe_configs", "alter", "alter_configs", "create", "delete", "idempotent_write", "admin"],
};
export const RESOURCE_TYPES = [
  ["topic", "topic"],
  ["group", "group or queue"],
  ["transactional_id", "transactional id"],
  ["cluster", "the cluster"],
];

/** @typedef {{ principal: string, resource_type: string, pattern: string, name: string, operation: string, permission: string }} Acl */

/** @type {(name: string) => string} */
export const words = (name) => name.replaceAll("_", " ");

/** @type {(value: string | null) => HTMLInputElement} */
export const principalInput = (value) => textInput(LIMITS.principal, { value, required: true });

/**
 * The server accepts any type before the colon, but a misspelled one would match no caller.
 * @param {HTMLInputElement} input
 * @returns {string}
 */
export function principalOf(input) {
  const text = input.value.trim();
  if (!/^(User|Group):./.test(text)) throw new Error("invalid principal: expected User:NAME or Group:NAME");
  return text;
}

/**
 * The type and the name of a resource. The cluster has no name.
 * @param {URLSearchParams} query has the initial values
 * @param {string | null} hint of the name
 * @param {(operations: string[]) => void} showOperations is called now and for each new type
 * @returns {{ elements: HTMLElement[], type: HTMLSelectElement, name: HTMLInputElement }}
 */
export function resourceFields(query, hint, showOperations) {
  const type = h("select", null, options(RESOURCE_TYPES, query.get("resource_type")));
  const name = textInput(LIMITS.name, { value: query.get("name"), required: true });
  const nameField = field("Name", name, hint);
  const update = () => {
    name.disabled = nameField.hidden = type.value === "cluster";
    showOperations(OPERATIONS[type.value]);
  };
  type.addEventListener("change", update);
  update();
  return { elements: [field("Resource", type, null), nameField], type, name };
}

/**
 * @param {Acl} acl
 * @returns {string}
 */
export function resourceText({ resource_type, pattern, name }) {
  const type = words(resource_type);
  if (resource_type === "cluster") return "the cluster";
  if (pattern === "prefixed") return `${type}s ${name}*`;
  if (name === "*") return `all ${type}s`;
  return name.endsWith("*") ? `${type} ${name} (not a prefix)` : `${type} ${name}`;
}

/** @type {(acl: Acl) => string} */
export const aclText = (acl) => `${acl.permission} ${acl.principal} ${words(acl.operation)} on ${resourceText(acl)}`;
