// The server omits from its lists what a token may not describe. An empty list then proves nothing, and must not claim to.

import { get, token } from "../api.js";

/** The lists of a page share one answer. */
const ANSWER_LIFETIME = 10_000;
/** The type of ACLs and the field of grants that decide what a list contains. */
const LISTS = {
  topics: ["Topic", "topics"],
  tables: ["Topic", "topics"],
  subjects: ["Topic", "topics"],
  groups: ["Group", "groups"],
  queues: ["Group", "groups"],
  transactions: ["TransactionalId", "groups"],
};

/** @typedef {{ principal?: string, grants: Record<string, any>[], acls: string[] }} Caller */

/** @type {{ token: string | null, at: number, caller: Promise<Caller | null> } | null} */
let known = null;

/**
 * The text of an empty list, for `Table`.
 * @param {keyof typeof LISTS} list
 * @param {string} text for a token that sees everything
 * @returns {() => Promise<string>}
 */
export const unlessHidden = (list, text) => async () =>
  (await seesAll(list)) ? text : `Nothing that this token may see. It may not see all ${list}, so there can be some.`;

/**
 * @param {keyof typeof LISTS} list
 * @returns {Promise<boolean>} false if that is unknown
 */
export async function seesAll(list) {
  if (known?.token !== token() || performance.now() - known.at > ANSWER_LIFETIME) {
    known = { token: token(), at: performance.now(), caller: get(["whoami"], null, undefined).catch(() => null) };
  }
  const caller = await known.caller;
  if (!caller) return false;

  const { principal, grants, acls } = caller;
  /** @type {(pattern: string) => boolean} */
  const hasAcl = (pattern) => acls.some((acl) => new RegExp(pattern, "s").test(acl));
  if (!principal || grants.some(({ operations }) => operations.includes("admin")) || hasAcl("^Allow .* Admin on Cluster ")) return true;

  const [type, names] = LISTS[list];
  const isAllowed = grants.some((grant) => grant[names]?.prefix === "") || hasAcl(`^Allow .* (All|Describe|Read|Write|Delete|Alter) on ${type} \\*$`);
  return isAllowed && !hasAcl(`^Deny .* (All|Describe) on ${type} `);
}
