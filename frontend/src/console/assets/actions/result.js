// Shows the result of the last action: at the end of its dialog, or floating above the page, so that no control moves.

import { announce, h } from "../dom.js";
import { count } from "../format.js";

const NOTES_MAX = 50;

/**
 * @typedef {object} Report
 * @property {string} text what has happened
 * @property {boolean} [isUnexpected] whether that is less than the user has asked for
 * @property {string[]} [notes] the parts that have not worked
 * @property {(Node | null)[]} [more] such as a link, or the button that undoes it
 */

/** @type {HTMLElement | null} */
let shown = null;

/**
 * A result stays while its own button runs, so that a failed *Undo* can be repeated.
 * @param {HTMLElement} control
 */
export function clearResultOfOthers(control) {
  if (shown?.contains(control)) shown.querySelector(".problem")?.remove();
  else clearResult();
}

function clearResult() {
  if (shown?.contains(document.activeElement)) document.querySelector("h1")?.focus({ preventScroll: true });
  shown?.remove();
  shown = null;
}

/**
 * @param {Report} report
 * @returns {HTMLElement}
 */
export function resultElement({ text, isUnexpected, notes = [], more = [] }) {
  const listed = notes.length > NOTES_MAX ? [...notes.slice(0, NOTES_MAX), `and ${count(notes.length - NOTES_MAX)} more`] : notes;
  const list = listed.length > 0 && h("ul", null, listed.map((note) => h("li", null, note)));
  return h("div", { class: isUnexpected || list ? "notice" : "success" }, h("p", null, text), list, more);
}

/**
 * In the order of the tab key, the result follows its form, or else the heading of the page.
 * @param {HTMLElement} message
 * @param {HTMLElement} control that has started the action
 */
export function showResult(message, control) {
  if (message.role === "alert" && shown?.contains(control)) return control.after(message);

  clearResult();
  if (message.role !== "alert") announce(message.firstChild?.textContent);

  const dialog = control.closest("dialog[open]");
  if (dialog) {
    shown = message;
    dialog.append(message);
    message.scrollIntoView({ block: "nearest" });
    return;
  }

  const form = control.closest("main details") ?? control.closest("main form");
  const heading = document.querySelector("h1");
  const dismiss = () => {
    clearResult();
    (form?.querySelector("summary") ?? heading)?.focus({ preventScroll: true });
  };
  const outcome = h("div", { class: "outcome", tabindex: "-1" }, message, h("button", { type: "button", click: dismiss }, "Dismiss"));
  (form ?? heading)?.after(outcome);
  shown = outcome;

  // The button may have left the page with its row.
  if (document.activeElement === document.body || !document.activeElement?.checkVisibility()) outcome.focus({ preventScroll: true });
}
