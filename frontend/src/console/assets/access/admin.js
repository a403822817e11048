// What the pages for administrators have in common.

import { Problem, get } from "../api.js";
import { failure, h } from "../dom.js";
import { wholeText } from "../record.js";
import { describe } from "../tokens.js";
import { PagedTable } from "../views/paged.js";

/** @typedef {import("../views/refresh.js").Page} Page */

/**
 * Wraps a page that needs `admin`. Other callers see the refusal and their own permissions.
 * @param {(page: Page) => Promise<void>} show
 * @returns {(page: Page) => Promise<void>}
 */
export function forAdministrators(show) {
  return async (page) => {
    const waiting = h("p", { class: "waiting" }, "Loading…");
    page.main.append(waiting);
    try {
      await show(page);
    } catch (error) {
      if (!(error instanceof Problem && error.status === 403)) throw error;
      page.main.replaceChildren(failure(error), ...(await ownPermissions(page.signal)));
    } finally {
      waiting.remove();
    }
  };
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
async function ownPermissions(signal) {
  /** @type {{ principal: string, grants: object[], acls: string[] }} */
  const { principal, grants, acls } = await get(["whoami"], null, signal);
  const table = new PagedTable("Your permissions", [{ title: "Grant or ACL", cell: wholeText }], String, "You have no permissions.");
  table.update([...new Set([...grants.map(describe), ...acls])]);
  const advice = h("p", null, "This page needs the permission admin. You are signed in as ", h("code", null, principal), ".");
  return [advice, h("h2", null, "Your permissions"), table.element];
}
