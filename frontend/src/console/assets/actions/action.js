// The one way in which the console changes something. Only an action gets the function that sends a change.
//
// While an action runs, its control is disabled. Afterwards, the page reloads its data, and the result appears without moving the page.

import { Problem, change } from "../api.js";
import { dialog, failure, h } from "../dom.js";
import { reloadPage } from "../views/refresh.js";
import { clearResultOfOthers, resultElement, showResult } from "./result.js";

/**
 * @typedef {object} Sequel
 * @property {string} [goTo] the page that replaces the current one
 * @property {() => Promise<void>} [reveal] shows a secret, before any other request is sent
 * @typedef {import("./result.js").Report & Sequel} Result
 * @typedef {typeof change} Send
 * @typedef {(send: Send) => Promise<Result | void>} Run Reads its fields before it waits. Returns nothing if it has only asked or read.
 */

/**
 * @param {string} label
 * @param {Run} run
 * @param {Record<string, string>} [attributes]
 * @returns {HTMLElement}
 */
export function actionButton(label, run, attributes = {}) {
  const button = h("button", { type: "button", click: () => perform(button, button, run), ...attributes }, label);
  return button;
}

/**
 * Makes an action of the submission of a form.
 * @param {HTMLElement} form
 * @param {Run} run
 */
export function onSubmit(form, run) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    perform(form, /** @type {HTMLElement} */ (form.querySelector("button:not([type=button])")), run);
  });
}

/**
 * Runs an action when the user confirms it. After a failure, the dialog stays open and shows it.
 * It cannot be confirmed while a part of it is marked with `data-pending`.
 * @param {{ title: string, content: (Node | null)[], button: string, isHarmless?: boolean, run: Run }} question
 */
export function ask({ title, content, button, isHarmless, run }) {
  const confirmation = h("button", { class: isHarmless ? "main" : "danger" }, button);
  const form = h("form", { autocomplete: "off" }, content, confirmation);
  const update = () => confirmation.toggleAttribute("disabled", form.querySelector("[data-pending]") !== null);
  new MutationObserver(update).observe(form, { subtree: true, childList: true, attributeFilter: ["data-pending"] });
  update();

  onSubmit(form, run);
  dialog(title, form);
  form.querySelector("input")?.focus();
}

/**
 * @param {HTMLElement} control the form, or the button if there is none
 * @param {HTMLElement} button
 * @param {Run} run
 * @returns {Promise<void>}
 */
async function perform(control, button, run) {
  if (control.ariaBusy) return;
  // The attribute `disabled` would take the focus away.
  control.ariaBusy = button.ariaDisabled = "true";
  const unlock = lockFields(control);
  clearResultOfOthers(control);

  const page = document.querySelector("h1");
  let isUncertain = false;
  /** @type {Send} */
  const send = (method, target, options) =>
    change(method, target, options).catch((error) => {
      isUncertain = error.sideEffects === "possible";
      throw error;
    });

  try {
    const result = await run(send);
    if (!result) return;
    control.closest("dialog")?.close();
    await result.reveal?.();
    await (result.goTo && page?.isConnected ? goTo(result.goTo) : reloadPage());
    showResult(resultElement(result), control);
  } catch (error) {
    if (!needsMessage(error, page)) return;
    const message = failure(error);
    if (isUncertain) message.append(h("p", null, "The change may have taken effect. Check that before you repeat it."));
    showResult(message, control);
  } finally {
    control.ariaBusy = button.ariaDisabled = null;
    unlock();
  }
}

/**
 * A correction during the request would look as if it had been sent.
 * @param {HTMLElement} control
 * @returns {() => void} the function that allows edits again
 */
function lockFields(control) {
  const fields = [...control.querySelectorAll("input, textarea")].map((it) => /** @type {HTMLInputElement} */ (it)).filter((it) => !it.readOnly);
  for (const input of fields) input.readOnly = true;
  return () => fields.forEach((input) => (input.readOnly = false));
}

/**
 * Leaving a page aborts its reads, and the sign-in form shows why it has replaced the page.
 * @param {unknown} error
 * @param {Element | null} page
 * @returns {boolean}
 */
function needsMessage(error, page) {
  if (error instanceof DOMException && error.name === "AbortError") return false;
  return !(error instanceof Problem && error.status === 401 && !page?.isConnected);
}

/**
 * @param {string} href
 * @returns {Promise<unknown>} when the new page has its heading
 */
async function goTo(href) {
  const before = location.hash;
  location.hash = href;
  if (location.hash !== before) return new Promise((resolve) => addEventListener("hashchange", resolve, { once: true }));
}
