// The health of the cluster, and notices for the operator, such as a transaction that stays open.

import { get, path, token } from "./api.js";
import { h, pageHref } from "./dom.js";
import { counted, duration } from "./format.js";
import { capitalized, withCode } from "./values/words.js";
import { isRestricted, markHealth, restrict } from "./views/menu.js";
import { showName } from "./views/name.js";

/** After this time without a response, an earlier health is no longer shown. */
const RESPONSE_WAIT = 5_000;

/**
 * Returns the status of the cluster, and shows its health in an element.
 * @param {HTMLElement} element
 * @param {AbortSignal} signal
 * @returns {ReturnType<typeof get>}
 */
export async function readHealth(element, signal) {
  const silence = h("div", { class: "problem" }, `The server has not responded within ${duration(RESPONSE_WAIT)}.`);
  const timer = setTimeout(showUnknownHealth, RESPONSE_WAIT, element, silence);
  const status = await get(["cluster"], null, signal).finally(() => clearTimeout(timer));
  showName(status.name);
  showHealth(element, status);
  return status;
}

/** @type {(element: HTMLElement, cause: HTMLElement) => void} */
export const showUnknownHealth = (element, cause) =>
  element.replaceChildren(h("div", { class: "health ill" }, h("p", null, "⚠ The health of the cluster is unknown."), cause));

/**
 * Shows the concerns of the cluster and its notices in an element, unless it already has them.
 * @param {HTMLElement} element
 * @param {{ reasons: string[], notices?: string[] }} status
 */
function showHealth(element, { reasons, notices = [] }) {
  const title = h("p", null, `⚠ The cluster is unhealthy: ${counted(reasons.length, "concern", "concerns")}`);
  const unhealthy = h("div", { class: "health ill" }, title, h("ul", null, reasons.map(concern)));
  const health = reasons.length > 0 ? unhealthy : h("p", { class: "health well" }, "✓ The cluster is healthy.");
  const content = h("div", { role: "status" }, health, notices.map(noticeCard));
  if (!content.isEqualNode(element.firstChild)) element.replaceChildren(content);
  markHealth(reasons.length > 0);
}

/**
 * Shows a concern of the form `topic NAME: problem (cause); remedy`, in which only the problem is required.
 * @param {string} reason
 * @returns {HTMLElement}
 */
function concern(reason) {
  // The cause and the remedy can have semicolons too.
  const [, finding = reason, remedy] = /^([^(;]*(?:\(.*\)[^(;]*)?); (.*)$/s.exec(reason) ?? [];
  // Short remarks, such as the name of a setting, stay in their sentence.
  const [, problem = finding, cause] = /^([^(]*) \((.{60,})\)$/s.exec(finding) ?? [];
  const advice = remedy ? h("span", { class: "remedy" }, "What to do: ", withCode(remedy)) : null;
  const [, noun, name = "", rest = ""] = /^(topic|queue) (\S+): (.*)$/s.exec(problem) ?? [];
  const section = noun === "topic" && /\btable\b/.test(rest) ? "tables" : `${noun}s`;
  const subject = noun && [`${capitalized(noun)} `, h("a", { href: pageHref(section, name) }, name), ": "];
  return h("li", null, h("strong", null, subject, withCode(noun ? rest : capitalized(problem))), cause ? h("span", { class: "cause" }, cause) : null, advice);
}

/**
 * Shows a notice of the form `finding: advice; or other advice`.
 * @param {string} notice
 * @returns {HTMLElement}
 */
function noticeCard(notice) {
  const [finding = "", ...advice] = notice.split(": ");
  const remedies = advice.length > 0 ? advice.join(": ").split("; or ") : [];
  const title = h("p", null, capitalized(finding), remedies.length > 1 ? ". Any of these helps:" : "");
  return h("div", { class: "notice" }, title, h("ul", null, remedies.map((remedy) => h("li", null, withCode(remedy)))));
}

/**
 * Puts the current notices behind the heading of a page, and the health into the menu. The page works without them, so failures are
 * ignored; unlike its own requests, this one never leads to the sign-in form.
 * @param {HTMLElement} heading
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export async function showNotices(heading, signal) {
  if (isRestricted()) return;
  const headers = new Headers(token() ? { authorization: `Bearer ${token()}` } : {});
  try {
    const response = await fetch(path(["cluster"], null), { headers, signal, credentials: "omit", cache: "no-store", redirect: "error" });
    /** @type {{ name?: string, notices?: string[], healthy?: boolean }} */
    const { name, notices = [], healthy } = await response.json();
    // Without a leader, only this route still accepts the token.
    if (name !== undefined) showName(name);
    if (response.status === 403) restrict();
    markHealth(healthy === false || response.status >= 500);
    heading.after(...notices.map(noticeCard));
  } catch {
    // The page reports an unreachable server.
  }
}
