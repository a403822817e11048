// Reads the text of a filter. Everything outside this grammar is an error with its position, because a guess would look like a result.
//
//   filter    = condition { ("," | "and" | "&&") condition }
//   condition = [ "header:" ] text operator text
//   operator  = "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">=" | "~"
//   text      = word | quoted

import { instant } from "./instant.js";

const LENGTH_MAX = 1_000;
/** The characters that an error shows on each side of the mistake. */
const EXCERPT = 16;
const SPACE = /\s*/y;
const WORD = /[\p{L}\p{M}\p{N}_.:/@$#+-]+/uy;
const HEADER = /header:/y;
const SEPARATOR = /,|&&|and(?![^\s"'])/iy;
/** Reads all its characters, so that `=>` is one unknown operator. */
const SIGNS = /[=!<>~]+/y;
const LITERAL = /^(null|true|false)$/i;
const DATE = /^(\d{4}([/.-])\d\d?\2\d\d?|\d\d?([/.-])\d\d?\3\d{4})/;
const OPERATORS = new Map(Object.entries({ "=": "=", "==": "=", "!=": "!=", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">=", "~": "~" }));

/** @typedef {{ isHeader: boolean, name: string, operator: string, wanted: string, isQuoted: boolean }} Condition */

/**
 * @param {string} text
 * @returns {Condition[]} none if the text is blank
 * @throws {Error} with `excerpt`, two lines that point at the mistake
 */
export function parseFilter(text) {
  if (text.length > LENGTH_MAX) throw new Error(`filter too long: ${text.length} characters, limit ${LENGTH_MAX}`);
  const parser = new Parser(text);
  if (parser.isAtEnd) return [];

  const conditions = [parser.condition()];
  while (!parser.isAtEnd) {
    parser.separator();
    conditions.push(parser.condition());
  }
  return conditions;
}

/**
 * @param {string} operator
 * @param {string} word
 * @returns {string | null} advice for a word that looks like another type, but would be compared as text
 */
function ambiguity(operator, word) {
  if (operator !== "~" && LITERAL.test(word) && word !== word.toLowerCase()) return `write ${word.toLowerCase()} in lower case`;
  if (/[<>]/.test(operator) && DATE.test(word) && !instant(word)) return "write a time as 2013-01-31 or 2013-01-31T09:30:00Z";
  return null;
}

class Parser {
  #text;
  #at = 0;

  /** @param {string} text */
  constructor(text) {
    this.#text = text;
    this.#take(SPACE);
  }

  /** @returns {boolean} */
  get isAtEnd() {
    return this.#at === this.#text.length;
  }

  separator() {
    if (this.#take(SEPARATOR) !== null) return;
    const isOr = /^(or\b|\|)/i.test(this.#text.slice(this.#at));
    const advice = isOr ? "all conditions must hold, so search for each alternative separately" : "put a value with spaces or signs in quotes";
    throw this.#error(`expected a comma, and, && or the end; ${advice}`);
  }

  /** @returns {Condition} */
  condition() {
    const isHeader = this.#take(HEADER) !== null;
    const name = this.#quoted() ?? this.#take(WORD);
    if (name === null) throw this.#error("expected the name of a field, or header:NAME");

    const start = this.#at;
    const operator = OPERATORS.get(this.#take(SIGNS) ?? "");
    if (!operator) throw this.#error("expected one of = != < <= > >= and ~ (contains)", start);

    const valueStart = this.#at;
    const quoted = this.#quoted();
    const wanted = quoted ?? this.#take(WORD);
    if (wanted === null) throw this.#error("expected a number, a word, or a text in straight quotes");
    const doubt = quoted === null ? ambiguity(operator, wanted) : null;
    if (doubt) throw this.#error(`${doubt}, or use quotes to compare it as text`, valueStart);
    return { isHeader, name, operator, wanted, isQuoted: quoted !== null };
  }

  /** @returns {string | null} */
  #quoted() {
    const quote = this.#text[this.#at];
    if (quote !== '"' && quote !== "'") return null;

    let content = "";
    for (let at = this.#at + 1; at < this.#text.length; at += 1) {
      if (this.#text[at] === quote) {
        this.#at = at + 1;
        this.#take(SPACE);
        return content;
      }
      if (this.#text[at] === "\\") {
        if (!/["'\\]/.test(this.#text[at + 1] ?? "")) throw this.#error("expected a quote or a backslash after the backslash", at);
        at += 1;
      }
      content += this.#text[at];
    }
    throw this.#error("this quote is not closed");
  }

  /**
   * Also skips the spaces that follow.
   * @param {RegExp} pattern
   * @returns {string | null}
   */
  #take(pattern) {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text);
    if (!found) return null;
    this.#at = this.#text.length - this.#text.slice(pattern.lastIndex).trimStart().length;
    return found[0];
  }

  /** @type {(message: string, at?: number) => Error} */
  #error(message, at = this.#at) {
    const before = [...this.#text.slice(0, at)];
    const after = [...this.#text.slice(at)];
    const lead = before.length > EXCERPT ? ["…", ...before.slice(-EXCERPT)] : before;
    const rest = after.length > EXCERPT ? [...after.slice(0, EXCERPT), "…"] : after;
    const excerpt = `${[...lead, ...rest].join("")}\n${" ".repeat(lead.length)}^`;
    return Object.assign(new Error(`invalid filter at character ${before.length + 1}: ${message}`), { excerpt });
  }
}
