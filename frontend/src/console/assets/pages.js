// Shows the records of a topic page by page.

import { announce, failure, h } from "./dom.js";
import { count } from "./format.js";
import { Reader } from "./reader.js";

/** Shows the page at the chosen position. `criteria.page` has the offsets at which the page starts or ends. */
export async function browse(view, criteria, signal) {
  const pages = new Pages(view, criteria, signal);
  await pages.open(criteria);
}

class Pages {
  constructor({ list, bar, problem, form }, { partition }, signal) {
    Object.assign(this, { list, problem, form, signal, isBusy: false });
    this.reader = new Reader(form.name, partition);
    this.status = h("p", { class: "state" }, "Loading…");
    const button = (text, load) => h("button", { type: "button", "data-repeats": true, click: (event) => this.#turn(event.target, load) }, text);
    this.first = button("First", () => this.reader.after(this.reader.starts, signal));
    this.earlier = button("Earlier", () => this.reader.before(this.page.starts, signal));
    this.later = button("Later", () => this.reader.after(this.page.ends, signal));
    this.last = button("Last", () => this.reader.before(this.reader.ends, signal));
    const live = h("button", { type: "button", click: () => form.select("last") }, "Live view");
    bar.replaceChildren(this.status, this.first, this.earlier, this.later, this.last, live);
  }

  async open({ from, offset, time, page }) {
    const { reader, signal } = this;
    await reader.refresh(signal);
    if (page && "ends" in page) {
      this.#show(await reader.before(page.ends ?? reader.ends, signal));
      history.pushState(null, "", this.form.address(this.page.starts));
      return;
    }
    const starts = async () => {
      if (page) return page.starts;
      if (from === "time") return reader.at(time, signal);
      return from === "offset" ? [offset] : reader.starts;
    };
    this.#show(await reader.after(await starts(), signal));
  }

  async #turn(button, load) {
    if (this.isBusy || button.getAttribute("aria-disabled") === "true") return;
    this.isBusy = true;
    try {
      await this.reader.refresh(this.signal);
      this.#show(await load());
      history.pushState(null, "", this.form.address(this.page.starts));
      announce(this.status.textContent);
      this.problem.replaceChildren();
    } catch (error) {
      if (!this.signal.aborted) this.problem.replaceChildren(failure(error));
    } finally {
      this.isBusy = false;
    }
  }

  #show(page) {
    this.page = page;
    this.list.show(page.records);
    const { reader } = this;
    const all = reader.count(reader.starts, reader.ends);
    const earlier = reader.count(reader.starts, page.starts);
    const here = reader.count(page.starts, page.ends);
    const later = reader.count(page.ends, reader.ends);
    // Between joined holes, the parts can add up to more than the whole.
    const before = Math.max(0, Math.min(earlier, all - here));
    this.status.textContent = summary(page.records.length, before, before + here, all);
    const disable = (button, isDisabled) => button.setAttribute("aria-disabled", String(isDisabled));
    for (const button of [this.first, this.earlier]) disable(button, earlier === 0);
    for (const button of [this.later, this.last]) disable(button, later === 0);
  }
}

function summary(shown, before, through, all) {
  if (all === 0) return "There are no records.";
  if (shown === 0) return `There are no records here; at most ${count(before)} are earlier.`;
  const range = `Records ${count(before + 1)} to ${count(through)} of at most ${count(all)}`;
  return shown === through - before ? `${range}.` : `${range}; key compaction or aborted transactions have left ${count(shown)} of them.`;
}
