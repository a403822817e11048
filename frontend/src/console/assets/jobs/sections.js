// What the pages of a queue have in common: tabs with counts, the search field, and their addresses.

import { get } from "../api.js";
import { h, pageHref, repeat } from "../dom.js";
import { count, counted } from "../format.js";
import { flag, flagIf } from "../values/words.js";
import { LIMITS, textInput } from "../views/inputs.js";
import { Snapshot } from "../views/refresh.js";
import { STATES, isStalled, redrivenQueue } from "./counts.js";

const REFRESH_INTERVAL = 2_000;

/** @type {(queue: string, query: Record<string, string>) => string} */
export const listHref = (queue, query) => `${pageHref("queues", queue, "messages")}?${new URLSearchParams(query)}`;

/** @type {(queue: string, id: string) => string} */
export const jobHref = (queue, id) => `${pageHref("queues", queue, "message")}?${new URLSearchParams({ id })}`;

/**
 * @param {string | null} queue null searches all queues
 * @param {string} text
 * @returns {HTMLElement}
 */
export function searchForm(queue, text) {
  const placeholder = "Id, once key, key or text";
  const input = textInput(LIMITS.onceKey, { type: "search", value: text, placeholder, "aria-label": "Find a job", required: true, spellcheck: null });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const before = location.hash;
    location.hash = `${queue === null ? pageHref("jobs") : pageHref("queues", queue, "search")}?${new URLSearchParams({ q: input.value.trim() })}`;
    // The same search starts again.
    if (location.hash === before) dispatchEvent(new HashChangeEvent("hashchange", { newURL: location.href }));
  };
  return h("form", { class: "job-search", role: "search", submit }, input, h("button", null, queue === null ? "Find a job" : "Find"));
}

/** The head of a page of a queue. */
export class QueueHead {
  /** @type {Record<string, number>} */
  counts = {};
  #page;
  #tabs;
  #badges = new Map(STATES.map(({ state }) => [state, h("span", { class: "badge", hidden: true })]));
  #warning = h("p", { class: "warning unused" });

  /**
   * @param {import("../views/refresh.js").Page} page
   * @param {string | null} current `summary`, or the state that is listed
   */
  constructor(page, current) {
    const { main, name, query } = page;
    this.#page = page;
    /** @type {(href: string, section: string, ...content: unknown[]) => HTMLElement} */
    const link = (href, section, ...content) => h("a", { href, "aria-current": section === current && "page" }, content);
    const lists = STATES.map(({ state, title }) => link(listHref(name, { state }), state, title, " ", this.#badges.get(state)));
    this.#tabs = h("nav", { class: "sections", "aria-label": "Queue" }, link(pageHref("queues", name), "summary", "Summary"), lists);
    main.append(h("div", { class: "beside-heading" }, searchForm(name, query.get("q") ?? "")), this.#tabs, this.#warning);
    const source = redrivenQueue(name);
    const purpose = "uses a queue with this name to record its redrives. It needs no worker, and cancelling a job here discards a dead letter.";
    if (source) main.append(h("p", { class: "hint" }, h("a", { href: pageHref("queues", source) }, source), ` ${purpose}`));
  }

  /** @param {import("./counts.js").Queue} queue */
  show(queue) {
    this.counts = queue.counts;
    for (const [state, badge] of this.#badges) {
      badge.replaceChildren(flagIf(state === "dead" && this.counts.dead > 0, count(this.counts[state])));
      badge.hidden = false;
    }
    const cause = queue.status === "paused" ? "the queue is paused" : "no worker has asked for jobs in the last minute";
    this.#warning.replaceChildren(flag(`${counted(this.counts.waiting, "job is", "jobs are")} waiting, but ${cause}.`));
    // It keeps its place, because an action can cause it.
    this.#warning.classList.toggle("unused", !isStalled(queue));
  }

  /** @returns {Promise<void>} */
  async #refresh() {
    try {
      this.show(await get(["queues", this.#page.name], null, this.#page.signal));
    } catch (error) {
      for (const badge of this.#badges.values()) badge.hidden = true;
      throw error;
    }
  }

  /** For a page that does not describe the queue itself. Its own requests report failures. */
  keepCurrent() {
    repeat(REFRESH_INTERVAL, this.#page.signal, () => this.#refresh(), () => {});
  }

  /**
   * Loads the jobs of the page, and shows their age beside the tabs.
   * @param {() => Promise<unknown>} load
   * @returns {Promise<void>}
   */
  snapshot(load) {
    const snapshot = new Snapshot(this.#page.signal, async () => (await Promise.all([load(), this.#refresh().catch(() => {})]))[0]);
    this.#tabs.append(snapshot.element);
    return snapshot.refresh();
  }
}
