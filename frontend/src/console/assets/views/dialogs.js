// The buttons that open dialogs from the rows of a list, and the dialog for a secret.

import { dialog, h } from "../dom.js";
import { copyText } from "../record.js";

/**
 * @param {string} text
 * @param {string} label names the row, for screen readers
 * @param {() => unknown} click
 * @returns {HTMLElement}
 */
export function rowButton(text, label, click) {
  return h("button", { type: "button", "aria-label": label, click }, text);
}

/**
 * Shows a secret that the server does not store.
 * @param {"token" | "password"} noun
 * @param {string} text
 * @param {HTMLElement | null} warning
 * @returns {Promise<void>} when the dialog is closed
 */
export function showSecret(noun, text, warning) {
  const secret = h("pre", { class: "secret", tabindex: "0", role: "group", "aria-label": `The ${noun}` }, text);
  const copy = h("button", { type: "button", class: "main", click: () => copyText(text, secret) }, "Copy");
  const advice = h("p", null, `Copy the ${noun} now. It is not stored and cannot be shown again.`);
  const shown = dialog(`The new ${noun}`, h("div", null, advice, secret, warning, h("p", { class: "buttons" }, copy)));
  // On *Close*, an Enter that was meant for the slow request would discard the secret.
  secret.focus();
  return new Promise((resolve) => shown.addEventListener("close", () => resolve()));
}
