// Times, settings and warnings as people read them.

import { h } from "../dom.js";
import { bytes, count, duration, time } from "../format.js";

/** @type {[number, string][]} */
const MILLIS = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "m"], [1_000, "s"]];
/** @type {[number, string][]} */
const BYTES = [[2 ** 30, "GiB"], [2 ** 20, "MiB"], [2 ** 10, "KiB"]];

/**
 * Marks a problem with a sign and with weight, besides color.
 * @type {(text: string) => HTMLElement}
 */
export const flag = (text) => h("span", { class: "flag" }, text);

/** @type {(isProblem: boolean, text: string) => HTMLElement | string} */
export const flagIf = (isProblem, text) => (isProblem ? flag(text) : text);

/** @type {(name: string) => string} */
export const spaced = (name) => name.replaceAll("_", " ");

/** @type {(text: string) => string} */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * Turns the parts of a text in backticks into code.
 * @type {(text: string) => (string | HTMLElement)[]}
 */
export const withCode = (text) => text.split("`").map((part, index) => (index % 2 === 1 ? h("code", null, part) : part));

/**
 * Such as `in 2 h` or `5 min ago`, by the clock of the browser.
 * @param {number} millis
 * @returns {string}
 */
export function relative(millis) {
  const ahead = millis - Date.now();
  if (Math.abs(ahead) < 1_000) return "now";
  return ahead > 0 ? `in ${duration(ahead, 1)}` : `${duration(-ahead, 1)} ago`;
}

/**
 * A relative time, with the exact one as its tooltip.
 * @type {(millis: number | null | undefined) => HTMLElement | string}
 */
export const moment = (millis) => (millis ? h("span", { title: time(millis) }, relative(millis)) : "–");

/** @type {(millis: number) => string} */
export const fullMoment = (millis) => `${time(millis)} (${relative(millis)})`;

/** @type {(name: string) => [number, string][] | null} */
const unitsOf = (name) => (/(?<!\.at|\.until)\.ms$/.test(name) ? MILLIS : name.includes(".bytes") ? BYTES : null);

/**
 * The value of a setting for reading, such as `7 days`.
 * @param {string} name
 * @param {string} value
 * @returns {string}
 */
export function settingText(name, value) {
  const units = unitsOf(name);
  if (value === "-1" && (units || name.startsWith("quota."))) return "unlimited";
  if (!/^\d{1,15}$/.test(value)) return value === "" ? "none" : value;
  if (units === MILLIS) return duration(Number(value), Infinity);
  if (units !== BYTES) return count(Number(value));
  return settingInput(name, value) === value ? `${count(Number(value))} bytes` : bytes(Number(value));
}

/**
 * The value of a setting for editing, such as `7d`. The server reads it as the same number.
 * @param {string} name
 * @param {string} value
 * @returns {string}
 */
export function settingInput(name, value) {
  const unit = /^[1-9]\d{0,14}$/.test(value) && unitsOf(name)?.find(([factor]) => Number(value) % factor === 0);
  return unit ? `${Number(value) / unit[0]}${unit[1]}` : value;
}
