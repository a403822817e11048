// The name of the cluster, in the menu and in the title of the page.

import { path, token } from "../api.js";
import { visibleText } from "../values/text.js";

const element = /** @type {HTMLElement} */ (document.getElementById("cluster-name"));
const label = /** @type {HTMLElement} */ (element.querySelector("strong"));
let page = "";

/** @param {string} title of the current page */
export function showTitle(title) {
  page = title;
  // Narrow tabs show only the start.
  document.title = visibleText([label.textContent, page, "Carnax"].filter(Boolean).join(" – "));
}

/** @param {string} name */
export function showName(name) {
  label.textContent = visibleText(name);
  element.hidden = name === "";
  showTitle(page);
}

/**
 * Reads the name for each page, because an address can lead to another cluster after a fail-over. A failure keeps the last name, and
 * never leads to the sign-in form.
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export async function readName(signal) {
  const headers = new Headers(token() ? { authorization: `Bearer ${token()}` } : {});
  try {
    const response = await fetch(path(["cluster", "name"], null), { headers, signal, credentials: "omit", cache: "no-store", redirect: "error" });
    if (response.ok) showName((await response.json()).name);
  } catch {
    // The page reports an unreachable server.
  }
}
