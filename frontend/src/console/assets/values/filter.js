// Filters records by the fields of their JSON values and by their headers, as in `origin=JFK, delay>60, header:source~web`.

import { counted } from "../format.js";
import { textOf } from "./bytes.js";
import { parseFilter } from "./grammar.js";
import { instant } from "./instant.js";
import { fieldAt, parseJson, plainText } from "./json.js";

const NUMBER = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;
/** Such a text is a code, as in postcodes and telephone numbers. */
const CODE = /^(\+|-?0\d)/;

/** @typedef {import("./bytes.js").StoredRecord} StoredRecord */
/** @typedef {import("./grammar.js").Condition} Condition */
/** @typedef {import("./json.js").Json} Json */

export class Filter {
  #conditions;
  /** @type {Set<Condition>} Those whose field a record had. */
  #found = new Set();
  /** @type {Set<Condition>} Those that could be compared with their field. */
  #compared = new Set();
  #read = 0;
  #unreadable = 0;

  /**
   * @param {string} text
   * @throws {Error} if the text is not a list of conditions
   */
  constructor(text) {
    this.#conditions = parseFilter(text);
  }

  /**
   * Whether all conditions hold. None holds for a field or header that the record lacks.
   * @param {StoredRecord} record
   * @returns {boolean}
   */
  matches(record) {
    const needsJson = this.#conditions.some(({ isHeader }) => !isHeader);
    const json = needsJson ? parseJson(record.value) : null;
    this.#read += 1;
    if (needsJson && !json && record.value !== null) this.#unreadable += 1;

    // The remarks need every condition to be tried.
    const results = this.#conditions.map((condition) => {
      const values = condition.isHeader ? headerValues(record, condition.name) : [fieldAt(json, condition.name) ?? []].flat();
      if (values.length > 0) this.#found.add(condition);
      if (values.some((value) => isComparable(value, condition))) this.#compared.add(condition);
      return values.some((value) => holds(value, condition));
    });
    return !results.includes(false);
  }

  /**
   * What may be a mistake, judging by the records so far.
   * @returns {string[]}
   */
  remarks() {
    const idle = this.#read > 0 ? this.#conditions.filter((condition) => !this.#compared.has(condition)) : [];
    const remarks = idle.map((condition) => {
      const kind = condition.operator !== "~" && !condition.isQuoted && NUMBER.test(condition.wanted) ? "a number in " : "text in ";
      return `No record has ${this.#found.has(condition) ? kind : ""}the ${condition.isHeader ? "header" : "field"} ${condition.name}.`;
    });
    const unreadable = counted(this.#unreadable, "value was not compared: it is not", "values were not compared: none is");
    return this.#unreadable > 0 ? [...remarks, `${unreadable} a JSON object or array of at most 1.5 MiB.`] : remarks;
  }
}

/**
 * @param {StoredRecord} record
 * @param {string} name
 * @returns {Json[]} without those that are not UTF-8
 */
function headerValues({ headers }, name) {
  return headers.filter(([header]) => header === name).flatMap(([, value]) => {
    const text = value === null ? "null" : textOf(value);
    return text === null ? [] : [{ kind: value === null ? "literal" : "string", text }];
  });
}

/**
 * Whether a value has the type that the condition expects. A number and a word, for example, are only unequal.
 * @param {Json} value
 * @param {Condition} condition
 * @returns {boolean}
 */
function isComparable(value, { operator, wanted, isQuoted }) {
  const actual = plainText(value);
  if (operator === "~") return value.kind !== "literal" || actual !== "null";

  const isEquality = operator === "=" || operator === "!=";
  if (isEquality && wanted === "null" && !isQuoted) return true;
  if (value.kind === "number") return NUMBER.test(wanted);
  if (value.kind === "string") return isEquality || isQuoted || !NUMBER.test(wanted) || NUMBER.test(actual);
  if (value.kind === "literal") return isEquality && actual !== "null" && ["true", "false"].includes(wanted);
  return isEquality && actual[0] === wanted[0];
}

/**
 * @param {Json} value
 * @param {Condition} condition
 * @returns {boolean}
 */
function holds(value, condition) {
  const { operator, wanted } = condition;
  if (!isComparable(value, condition)) return operator === "!=";
  if (operator === "~") return plainText(value).includes(wanted);

  const order = compareWith(value, condition);
  if (operator === "!=") return order !== 0;
  return order === 0 ? operator.endsWith("=") : operator.startsWith(order < 0 ? "<" : ">");
}

/**
 * @param {Json} value
 * @param {Condition} condition
 * @returns {number} negative if the value is less than that of the condition
 */
function compareWith(value, { operator, wanted, isQuoted }) {
  const actual = plainText(value);
  const isCode = ["=", "!="].includes(operator) && (CODE.test(actual) || CODE.test(wanted));
  const isNumeric = value.kind === "number" || !(isQuoted || isCode);
  if (isNumeric && NUMBER.test(actual) && NUMBER.test(wanted)) return compareNumbers(actual, wanted);

  const wantedTime = instant(wanted);
  const actualTime = wantedTime && instant(actual);
  if (!wantedTime || !actualTime) return compare(actual, wanted);
  return compare(actualTime.millis, wantedTime.millis) || compareNumbers(actualTime.fraction, wantedTime.fraction);
}

/** @type {<Value>(one: Value, other: Value) => number} */
const compare = (one, other) => Number(one > other) - Number(one < other);

/**
 * Compares by the digits, because `Number` rounds long ids.
 * @param {string} one
 * @param {string} other
 * @returns {number}
 */
function compareNumbers(one, other) {
  const left = decimal(one);
  const right = decimal(other);
  if (left.sign !== right.sign) return compare(left.sign, right.sign);
  return left.sign * (compare(left.magnitude, right.magnitude) || compare(left.digits, right.digits));
}

/**
 * @param {string} text
 * @returns {{ sign: number, magnitude: number, digits: string }} the number is sign × 0.digits × 10 ^ magnitude
 */
function decimal(text) {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(text) ?? [];
  const significant = (whole + fraction).replace(/^0+/, "");
  let end = significant.length;
  while (significant[end - 1] === "0") end -= 1;
  return { sign: end === 0 ? 0 : sign === "-" ? -1 : 1, magnitude: significant.length - fraction.length + Number(exponent), digits: significant.slice(0, end) };
}
