// The live view of the records of a topic.

import { Problem } from "./api.js";
import { Cursor } from "./cursor.js";
import { failure, h, pause } from "./dom.js";
import { count, counted } from "./format.js";

/** Reads from the chosen position until it is aborted; reconnects after failures. */
export async function follow(view, criteria, signal) {
  const tail = new Tail(view, criteria, signal);
  try {
    await tail.run();
  } catch (error) {
    if (!signal.aborted) tail.show("Stopped.");
    throw error;
  }
}

class Tail {
  constructor({ name, list, bar, problem, remarks, form, start }, criteria, signal) {
    Object.assign(this, { name, list, problem, remarks, criteria, signal, read: 0, found: 0, isPaused: false, state: "" });
    this.status = h("p", { class: "state" });
    this.progress = h("progress", { max: "1", hidden: true, "aria-label": "Progress" });
    const earlier = h("button", { type: "button", click: () => start({ ends: this.#firstOffsets() }) }, "Earlier records");
    const all = h("button", { type: "button", click: () => form.select("earliest") }, "Search all records");
    this.pauseButton = h("button", { type: "button", "data-key": "p", "aria-pressed": "false", click: () => this.#togglePause() }, "Pause");
    const clear = h("button", { type: "button", click: () => list.clear() }, "Clear");
    bar.replaceChildren(this.status, this.progress, criteria.hasFilter ? all : earlier, this.pauseButton, clear);
  }

  /** The offsets before which the earlier records are; null if the view has not started. */
  #firstOffsets() {
    const { cursor, list } = this;
    return cursor?.next.map((next, index) => list.firstOffset(cursor.partition ?? index) ?? next) ?? null;
  }

  #togglePause() {
    this.isPaused = !this.isPaused;
    this.pauseButton.textContent = this.isPaused ? "Resume" : "Pause";
    this.pauseButton.setAttribute("aria-pressed", String(this.isPaused));
    this.resume?.();
    this.show(this.state);
  }

  async run() {
    const { signal } = this;
    this.show("Searching the start position…");
    this.cursor = await Cursor.find(this.name, this.criteria, signal);
    let failures = 0;
    let continues = false;
    while (!signal.aborted) {
      try {
        if (!continues) this.show(failures > 0 ? "Reconnecting…" : "Connecting…");
        continues = false;
        const readBefore = this.read;
        for await (const records of this.cursor.read(signal)) {
          failures = 0;
          this.#add(records);
          await nextFrame(signal);
          if (this.isPaused) await this.#resumed();
        }
        // A Lambda function ends a stream as soon as it has records.
        continues = this.read > readBefore;
        if (continues) continue;
      } catch (error) {
        // A stream ends with its token, which the next request renews.
        if (signal.aborted || (error instanceof Problem && !error.retryable && error.code !== "unauthenticated")) throw error;
        failures += 1;
        this.problem.replaceChildren(...(failures > 3 ? [failure(error)] : []));
      }
      const wait = Math.min(500 * 2 ** Math.min(failures, 5), 10_000);
      this.show(`Disconnected, reconnecting in ${Math.ceil(wait / 1_000)} s.`);
      await pause(wait, signal);
    }
  }

  #add(records) {
    const matching = records.filter(this.criteria.matches);
    this.read += records.length;
    this.found += matching.length;
    this.list.add(matching);
    this.problem.replaceChildren();
    this.remarks.textContent = this.criteria.remarks();
    const progress = this.cursor.progress();
    this.progress.hidden = progress >= 1;
    this.progress.value = progress;
    this.show(progress >= 1 ? "Live." : "Reading…");
  }

  show(state) {
    this.state = state;
    const records = this.criteria.hasFilter ? `${count(this.found)} of ${counted(this.read, "record", "records")} match` : counted(this.read, "record", "records");
    const shown = this.list.dropped > 0 ? `; the list and the export have the last ${count(this.list.size)}` : "";
    const text = `${this.isPaused ? "Paused." : state} ${records}${shown}.`;
    if (this.status.textContent !== text) this.status.textContent = text;
  }

  #resumed() {
    return new Promise((resolve) => {
      this.resume = resolve;
      this.signal.addEventListener("abort", resolve, { once: true });
    });
  }
}

/** Waits until the browser has drawn the page; a hidden page is not drawn and receives no further records. */
export function nextFrame(signal) {
  return new Promise((resolve) => {
    requestAnimationFrame(resolve);
    signal.addEventListener("abort", resolve, { once: true });
  });
}
