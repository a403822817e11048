// A small chart of the readings since the page was opened.

import { h } from "../dom.js";
import { duration } from "../format.js";

const READINGS_MAX = 150;
/** The chart spans at least this time, so that the first readings do not fill it. */
const SPAN_MIN = 60_000;

export class Chart {
  /** @type {{ at: number, value: number }[]} */
  #readings = [];
  #format;
  #latest = h("strong", null, "–");
  #scale = h("small", null, "Waiting for readings…");
  /** @type {HTMLCanvasElement} */
  #canvas = h("canvas", { "aria-hidden": "true" });

  /**
   * @param {string} title
   * @param {(value: number) => string} format
   */
  constructor(title, format) {
    this.#format = format;
    /** @type {HTMLElement} */
    this.element = h("figure", { class: "chart" }, h("figcaption", null, h("span", null, title), this.#latest), this.#canvas, this.#scale);
  }

  /** @param {string} reason why there is no current value */
  explain(reason) {
    this.#latest.textContent = "–";
    this.#scale.textContent = reason;
  }

  /**
   * @param {number | null | undefined} value ignored if it is unknown
   * @param {string} [note] replaces the scale
   */
  add(value, note) {
    if (value === null || value === undefined) return;
    const now = performance.now();
    this.#readings = [...this.#readings.slice(1 - READINGS_MAX), { at: now, value: Math.max(0, value) }];
    const highest = Math.max(...this.#readings.map((reading) => reading.value));
    const span = Math.max(SPAN_MIN, now - (this.#readings[0]?.at ?? now));
    this.#latest.textContent = this.#format(value);
    this.#scale.textContent = note ?? `Last ${duration(span)}; highest: ${this.#format(highest)}`;
    this.#draw(now - span, span, highest || 1);
  }

  /**
   * @param {number} start
   * @param {number} span
   * @param {number} highest
   */
  #draw(start, span, highest) {
    const canvas = this.#canvas;
    const [width, height, margin] = [canvas.clientWidth, canvas.clientHeight, 2];
    [canvas.width, canvas.height] = [width * devicePixelRatio, height * devicePixelRatio];
    const context = canvas.getContext("2d");
    if (!context) return;
    context.scale(devicePixelRatio, devicePixelRatio);
    const { color } = getComputedStyle(canvas);
    Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: 2, lineJoin: "round" });
    /** @type {(at: number) => number} */
    const x = (at) => ((at - start) / span) * width;
    for (const { at, value } of this.#readings) context.lineTo(x(at), height - margin - (value / highest) * (height - 2 * margin));
    context.stroke();
    // A single reading has no line.
    context.fillRect(width - 4, height - margin - ((this.#readings.at(-1)?.value ?? 0) / highest) * (height - 2 * margin) - 2, 4, 4);
    context.lineTo(width, height);
    context.lineTo(x(this.#readings[0]?.at ?? start), height);
    context.globalAlpha = 0.15;
    context.fill();
  }
}

/**
 * @param {Chart[]} all
 * @returns {HTMLElement}
 */
export function charts(...all) {
  return h("div", { class: "charts" }, all.map((chart) => chart.element));
}
