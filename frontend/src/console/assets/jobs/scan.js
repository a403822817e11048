// Reads many pages, with a limit, a progress bar, and a button that stops and continues.

import { announce, failure, h } from "../dom.js";
import { visibleText } from "../values/text.js";

/** A scan pauses after this many requests. Each returns at most 1,000 jobs, or about 1 MiB. */
const REQUESTS_MAX = 200;

/** @typedef {() => Promise<Step[]>} Step One request. It returns the steps that come next, and is repeated if it fails. */
/** @typedef {"running" | "paused" | "finished"} Phase */

export class Scan {
  #status = h("p", { class: "state" });
  #progress = h("progress", { max: "1", "aria-label": "Progress" });
  #button = h("button", { type: "button", "data-key": "p", click: () => (this.#isRunning ? (this.#left = 0) : this.#run()) });
  #problem = h("div", null);
  /** @type {HTMLElement} */
  element = h("div", { class: "scan", hidden: true }, h("div", { class: "bar" }, this.#status, this.#progress, this.#button), this.#problem);
  /** @type {Step[]} */
  #steps = [];
  #left = 0;
  #isRunning = false;
  #signal;
  #describe;

  /**
   * @param {AbortSignal} signal
   * @param {(phase: Phase) => { text: string, fraction?: number } | null} describe is called after each step; null hides the bar
   */
  constructor(signal, describe) {
    this.#signal = signal;
    this.#describe = describe;
  }

  /**
   * Replaces the remaining steps. The steps of an earlier start may still finish, but are not continued.
   * @param {Step[]} steps
   * @returns {Promise<void>} when the scan pauses or ends
   */
  start(steps) {
    this.#steps = [...steps];
    return this.#run();
  }

  /** @returns {Promise<void>} */
  async #run() {
    const steps = this.#steps;
    [this.#isRunning, this.#left] = [true, REQUESTS_MAX];
    this.#problem.replaceChildren();
    try {
      while (steps === this.#steps && steps.length > 0 && this.#left > 0) {
        this.#show("running");
        this.#left -= 1;
        steps.splice(0, 1, ...(await steps[0]()));
      }
    } catch (error) {
      if (this.#signal.aborted) return;
      this.#problem.replaceChildren(failure(error));
    }
    if (steps !== this.#steps) return;
    this.#isRunning = false;
    this.#show(steps.length > 0 ? "paused" : "finished");
    if (!this.element.hidden) announce(this.#status.textContent);
  }

  /** @param {Phase} phase */
  #show(phase) {
    const shown = this.#describe(phase);
    this.element.hidden = !shown;
    this.#status.textContent = visibleText(shown?.text ?? "");
    this.#progress.value = Math.min(1, shown?.fraction || 0);
    this.#progress.hidden = phase === "finished" || shown?.fraction === undefined;
    this.#button.hidden = phase === "finished";
    this.#button.textContent = phase === "running" ? "Stop" : this.#problem.hasChildNodes() ? "Try again" : "Continue";
  }
}
