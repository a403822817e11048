// Searches the records of a topic for a key or a text. The search ends at the records that were the last ones when it began.

import { Problem } from "./api.js";
import { Cursor } from "./cursor.js";
import { announce, h } from "./dom.js";
import { count, counted } from "./format.js";
import { ROWS_BYTES_MAX, ROWS_MAX } from "./list.js";
import { memorySize } from "./record.js";
import { nextFrame } from "./tail.js";

/** A search pauses after this many records, so that it does not read a large topic by accident. */
const READ_MAX = 1_000_000;
const DRAW_INTERVAL = 100;
/** Further matches are only counted. */
const KEPT_MAX = 10_000;

export async function search(view, criteria, signal) {
  const { list, bar } = view;
  const status = h("p", { class: "state" }, "Searching the start position…");
  bar.replaceChildren(status);
  const cursor = await Cursor.find(view.name, criteria, signal);

  const isBlocked = cursor.bounds.some((bound) => bound.end_offset > bound.high_watermark);
  const withheld = isBlocked ? "The search ends at an open transaction: later records of its partitions cannot be read yet." : "";

  const results = new Results(list);
  view.exported = results.kept;
  let state = "Searching…";
  const show = (newState = state) => {
    state = newState;
    progress.value = cursor.progress();
    const found = `${counted(results.found, "match", "matches")} in ${counted(results.read, "record", "records")}`;
    status.textContent = `${state} ${found}, ${Math.floor(cursor.progress() * 100)} % searched.${results.extent}`;
    view.remarks.textContent = `${criteria.remarks()} ${withheld}`.trim();
    previous.hidden = next.hidden = results.kept.length <= ROWS_MAX;
    previous.ariaDisabled = String(!results.canTurn(-1));
    next.ariaDisabled = String(!results.canTurn(1));
  };
  const turn = (step) => {
    results.turn(step);
    show();
    announce(status.textContent);
  };
  const [previous, next] = [["Previous matches", -1], ["Next matches", 1]].map(([text, step]) => h("button", { type: "button", click: () => turn(step) }, text));
  const progress = h("progress", { max: "1", value: "0", "aria-label": "Progress" });
  const button = h("button", { type: "button", "data-key": "p" }, "Stop");
  bar.append(previous, next, progress, button);

  for (;;) {
    const stop = new AbortController();
    const halt = () => stop.abort();
    button.textContent = "Stop";
    button.addEventListener("click", halt, { once: true });
    show("Searching…");
    const reason = await run(cursor, criteria.matches, results, show, AbortSignal.any([signal, stop.signal]));
    button.removeEventListener("click", halt);
    if (signal.aborted) return;
    if (cursor.progress() >= 1) break;
    show(reason);
    announce(status.textContent);
    button.textContent = "Continue";
    await clicked(button, signal);
    if (signal.aborted) return;
  }
  show("Search finished.");
  announce(status.textContent);
  progress.remove();
  button.remove();
}

/** Counts all matches, and keeps the first ones for the export. The list shows one page of these. */
class Results {
  constructor(list) {
    Object.assign(this, { list, read: 0, found: 0, kept: [], bytes: 0, start: 0 });
  }

  add(matches) {
    for (const match of matches) {
      this.found += 1;
      this.bytes += memorySize(match);
      if (this.found === 1 || (this.found <= KEPT_MAX && this.bytes <= ROWS_BYTES_MAX)) this.kept.push(match);
    }
    this.list.add(this.kept.slice(this.start + this.list.size, this.start + ROWS_MAX));
  }

  canTurn(step) {
    const start = this.start + step * ROWS_MAX;
    return start >= 0 && start < this.kept.length;
  }

  turn(step) {
    if (!this.canTurn(step)) return;
    this.start += step * ROWS_MAX;
    this.list.show(this.kept.slice(this.start, this.start + ROWS_MAX));
  }

  /** What the list and the export contain. */
  get extent() {
    const { found, start, list } = this;
    if (found === 0) return "";
    if (list.size === found) return " The list and the export have every match.";
    const exported = this.kept.length === found ? `all ${count(found)}` : `the first ${count(this.kept.length)}; for others, narrow the search or start later`;
    return ` The list has matches ${count(start + 1)} to ${count(start + list.size)}, and the export has ${exported}.`;
  }
}

/** Reads until the end, a limit or the stop button, and returns why it ended. */
async function run(cursor, matches, results, show, signal) {
  const readBefore = results.read;
  let drawn = 0;
  if (cursor.progress() >= 1) return "";
  try {
    for await (const records of cursor.read(signal)) {
      results.read += records.length;
      results.add(records.filter(matches));
      if (cursor.progress() >= 1) return "";
      if (results.read - readBefore >= READ_MAX) return `Paused after ${count(results.read - readBefore)} records.`;
      if (performance.now() - drawn > DRAW_INTERVAL) {
        show();
        await nextFrame(signal);
        drawn = performance.now();
      }
    }
  } catch (error) {
    if (signal.aborted) return "Stopped.";
    if (error instanceof Problem && !error.retryable) throw error;
  }
  return "Connection lost.";
}

function clicked(button, signal) {
  return new Promise((resolve) => {
    button.addEventListener("click", resolve, { once: true });
    signal.addEventListener("abort", resolve, { once: true });
  });
}
