// The main menu. It folds in narrow windows, and shows whether the cluster is unhealthy.

import { token } from "../api.js";

/** @type {(id: string) => HTMLElement} */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const toggle = byId("menu");

/**
 * The token that may not describe the cluster.
 * @type {string | null | undefined}
 */
let restrictedToken;

toggle.addEventListener("click", () => toggle.setAttribute("aria-expanded", String(toggle.getAttribute("aria-expanded") !== "true")));

/** @type {() => boolean} */
export const isRestricted = () => restrictedToken === token();

/**
 * Marks the current section, and folds the menu.
 * @param {string} section
 */
export function markSection(section) {
  for (const link of document.querySelectorAll("header nav a")) {
    if (link.getAttribute("href") === `#/${section}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  toggle.setAttribute("aria-expanded", "false");
  byId("operations").hidden = isRestricted();
}

/** @param {boolean} isUnhealthy */
export function markHealth(isUnhealthy) {
  byId("unhealthy").hidden = !isUnhealthy;
}

/** Hides the pages about the whole cluster from the current token, which was refused them. */
export function restrict() {
  restrictedToken = token();
  byId("operations").hidden = true;
  markHealth(false);
}
