// The traffic, the failed requests and the latency of the last minutes, which the leader keeps.

import { get } from "../api.js";
import { Table, h } from "../dom.js";
import { count, duration, rate } from "../format.js";
import { capitalized, flagIf } from "../values/words.js";
import { Chart } from "./chart.js";

/** A frontend reports its traffic about once a period, so one period alone would show bursts that do not exist. */
const TRAFFIC_PERIODS = 3;
/** The longest latency that the servers tell apart. */
const LATENCY_MAX = 10_000;

/**
 * @typedef {{ requests: number, failed: number, slow: number, latency_p50_ms?: number, latency_p99_ms?: number, last_error?: string }} Requests
 * @typedef {{ traffic: Record<string, number>, features: Record<string, Requests> }} Period
 * @typedef {{ period_seconds: number, periods: Period[], features: Record<string, Requests> }} History
 * @typedef {Requests & { feature: string }} Row
 */

/** @type {(millis: number | undefined) => string} */
const latency = (millis) => (millis === undefined ? "–" : millis >= LATENCY_MAX ? ">\u00a05\u00a0s" : `≤\u00a0${duration(millis)}`);
/** @type {(numbers: number[]) => number} */
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

export class Activity {
  #charts = {
    in: new Chart("Records in", rate),
    out: new Chart("Records out", rate),
    failed: new Chart("Failed requests", rate),
    latency: new Chart("Latency of appends", latency),
  };
  charts = Object.values(this.#charts).map((chart) => chart.element);
  #table = new Table("Requests", columns(), (/** @type {Row} */ row) => row.feature, "No requests were reported.");
  #span = h("p", { class: "hint" });
  requests = h("div", { id: "requests" }, this.#span, this.#table.element);
  #isLoading = false;

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<void>} also after a failure, which the charts show
   */
  async update(signal) {
    if (this.#isLoading) return;
    this.#isLoading = true;
    try {
      this.#show(await get(["cluster", "activity"], null, signal));
    } catch {
      this.explain("Not available at present.");
    } finally {
      this.#isLoading = false;
    }
  }

  /** @param {string} reason why there are no current values */
  explain(reason) {
    for (const chart of Object.values(this.#charts)) chart.explain(reason);
    this.#span.textContent = "";
    this.#table.element.hidden = true;
  }

  /** @param {History} history */
  #show({ period_seconds: seconds, periods, features }) {
    const ended = periods.slice(0, -1);
    if (ended.length === 0) this.explain("Waiting for the first readings of this leader…");
    else this.#draw(ended, seconds);

    this.#span.textContent = `Of all frontends, in the last ${duration(periods.length * seconds * 1_000)}. Mistakes of clients are not failures.`;
    this.#table.update(Object.entries(features).map(([feature, requests]) => ({ feature, ...requests })));
    this.#table.element.hidden = false;
  }

  /**
   * @param {Period[]} periods
   * @param {number} seconds
   */
  #draw(periods, seconds) {
    const interval = seconds * 1_000;
    /** @type {(name: string) => number[]} */
    const traffic = (name) =>
      periods.map((_, index) => {
        const recent = periods.slice(Math.max(0, index + 1 - TRAFFIC_PERIODS), index + 1);
        return sum(recent.map((period) => period.traffic[name] ?? 0)) / (recent.length * seconds);
      });
    this.#charts.in.replace(traffic("records_in"), interval, rate(traffic("bytes_in").at(-1), "bytes"));
    this.#charts.out.replace(traffic("records_out"), interval, rate(traffic("bytes_out").at(-1), "bytes"));

    const failed = periods.map((period) => sum(Object.values(period.features).map((requests) => requests.failed)) / seconds);
    const latest = Object.entries(periods.at(-1)?.features ?? {});
    const failing = latest.filter(([, requests]) => requests.failed > 0).map(([feature]) => feature);
    const slow = sum(latest.map(([, requests]) => requests.slow));
    const note = `${failing.length > 0 ? `Failing: ${failing.join(", ")}` : "None is failing"}${slow > 0 ? `; ${rate(slow / seconds, "requests")} are slow` : ""}`;
    this.#charts.failed.element.classList.toggle("ill", failing.length > 0);
    this.#charts.failed.replace(failed, interval, note);

    const appends = periods.map((period) => period.features.append);
    const current = appends.at(-1);
    const median = current?.latency_p50_ms === undefined ? "No appends at present" : `99th percentile; median: ${latency(current.latency_p50_ms)}`;
    this.#charts.latency.element.classList.toggle("ill", (current?.slow ?? 0) > 0);
    this.#charts.latency.replace(appends.map((requests) => requests?.latency_p99_ms ?? null), interval, median);
  }
}

/** @returns {import("./refresh.js").Columns<Row>} */
function columns() {
  return [
    { title: "Feature", head: true, cell: (row) => capitalized(row.feature) },
    { title: "Requests", number: true, cell: (row) => count(row.requests) },
    { title: "Failed", number: true, cell: (row) => flagIf(row.failed > 0, count(row.failed)) },
    { title: "Slow", number: true, cell: (row) => flagIf(row.slow > 0, count(row.slow)) },
    { title: "Median", number: true, cell: (row) => latency(row.latency_p50_ms) },
    { title: "99th percentile", number: true, cell: (row) => latency(row.latency_p99_ms) },
    { title: "Last error", cell: (row) => row.last_error ?? (row.failed + row.slow > 0 ? "Only shown to administrators" : "–") },
  ];
}
