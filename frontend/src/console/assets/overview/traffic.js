// The traffic of the cluster, from the growth of its monthly usage.

import { get } from "../api.js";
import { count, rate } from "../format.js";
import { Chart } from "../views/chart.js";

/** Other frontends report their usage every ten seconds, so a shorter window would show bursts that do not exist. */
const WINDOW = 20_000;

export class Traffic {
  /** @type {number | null} */
  storedBytes = null;
  #charts = { in: new Chart("Records in", rate), out: new Chart("Records out", rate) };
  elements = [this.#charts.in.element, this.#charts.out.element];
  /** @type {{ at: number, traffic: Record<string, number> }[]} */
  #readings = [];
  #isLoading = false;

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<void>} also after a failure, which the charts show
   */
  async update(signal) {
    if (this.#isLoading) return;
    this.#isLoading = true;
    try {
      const usage = await get(["usage"], { limit: 1 }, signal);
      this.storedBytes = usage.stored_bytes;
      this.#add(usage.traffic);
    } catch {
      for (const chart of Object.values(this.#charts)) chart.explain("The traffic is not available at present.");
    } finally {
      this.#isLoading = false;
    }
  }

  /** @param {Record<string, number>} traffic */
  #add(traffic) {
    const at = performance.now();
    // The usage starts again each month, and a new leader can have a smaller one.
    const isUsable = (/** @type {Record<string, number>} */ earlier) => Object.keys(traffic).every((name) => earlier[name] <= traffic[name]);
    this.#readings = this.#readings.filter((reading) => at - reading.at < WINDOW + 1_000 && isUsable(reading.traffic));
    const [first] = this.#readings;
    this.#readings.push({ at, traffic });
    for (const [direction, chart] of Object.entries(this.#charts)) {
      const month = `${count(traffic[`records_${direction}`])} this month`;
      if (!first) {
        chart.explain(`Measuring; ${month}`);
        continue;
      }
      const perSecond = (/** @type {string} */ name) => ((traffic[name] - first.traffic[name]) * 1_000) / (at - first.at);
      chart.add(perSecond(`records_${direction}`), `${rate(perSecond(`bytes_${direction}`), "bytes")}; ${month}`);
    }
  }
}
