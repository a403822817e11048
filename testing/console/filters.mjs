// Compares the console's filters with a plain evaluation on the sample flights: `node testing/console/filters.mjs [SEED]`.
//
// A generated filter in a usual spelling must select the same records. With a slip, it must select what was meant, or be refused.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Filter } from "../../frontend/src/console/assets/values/filter.js";

const SEED = Number(process.argv[2] ?? 1);
const CASES = 600;
/** The flights on which one case is evaluated. */
const WINDOW = 120;

const lines = readFileSync(new URL("../../cli/samples/flights.ndjson", import.meta.url), "utf8").trim().split("\n");
const flights = lines.map((line) => JSON.parse(line));
const stored = (text, headers = []) => ({ value: Buffer.from(text).toString("base64"), headers });

let state = SEED;
const random = () => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0) / 2 ** 32;
const pick = (choices) => choices[Math.floor(random() * choices.length)];

const ordered = (compare) => (actual, wanted) => typeof actual === typeof wanted && compare(actual, wanted);
const OPERATORS = {
  "=": (actual, wanted) => actual === wanted,
  "==": (actual, wanted) => actual === wanted,
  "!=": (actual, wanted) => actual !== wanted,
  "<>": (actual, wanted) => actual !== wanted,
  "<": ordered((actual, wanted) => actual < wanted),
  "<=": ordered((actual, wanted) => actual <= wanted),
  ">": ordered((actual, wanted) => actual > wanted),
  ">=": ordered((actual, wanted) => actual >= wanted),
};

/** @typedef {{ text: string, holds: (flight: object) => boolean }} Case */

/** @type {(window: object[]) => Case} */
function condition(window) {
  const name = pick(Object.keys(flights[0]));
  const wanted = pick(window)[name] ?? null;
  const space = pick(["", " ", "  "]);
  const written = (operator, value) => [pick([name, name, `"${name}"`]), operator, value].join(space);

  if (typeof wanted === "string" && random() < 0.25) {
    const part = wanted.slice(1, 3);
    return { text: written("~", `'${part}'`), holds: (flight) => flight[name]?.includes(part) ?? false };
  }

  const operator = pick(Object.keys(OPERATORS).slice(0, wanted === null ? 4 : undefined));
  const numbers = [`${wanted}`, `${wanted}.0`, `${wanted}.000`, `${wanted}0e-1`, `'${wanted}'`, wanted >= 0 ? `+${wanted}` : `${wanted}`];
  const spellings = { number: numbers, string: [wanted, `"${wanted}"`, `'${wanted}'`], object: ["null"] }[typeof wanted];
  return { text: written(operator, pick(spellings)), holds: (flight) => name in flight && OPERATORS[operator](flight[name], wanted) };
}

/** @type {(one: Case, other: Case, separator: string) => Case} */
const both = (one, other, separator) => ({ text: one.text + separator + other.text, holds: (flight) => one.holds(flight) && other.holds(flight) });

/** @type {(window: object[]) => Case} */
function usual(window) {
  const first = condition(window);
  return random() < 0.4 ? first : both(first, usual(window), pick([",", ", ", " and ", " AND ", " And ", "&&", " && "]));
}

/** @type {(window: object[]) => Case} */
function withSlip(window) {
  const one = usual(window);
  const other = condition(window);
  const { dep_delay, origin, dest } = pick(window.filter((flight) => typeof flight.dep_delay === "number"));
  const delay = (flight) => flight.dep_delay ?? NaN;
  return pick([
    both(one, other, pick([" ", " & ", "; ", " + ", ",,", " and and ", " &&& "])),
    { text: one.text + pick([" or ", " OR ", "||", " | "]) + other.text, holds: (flight) => one.holds(flight) || other.holds(flight) },
    { text: `${pick(["not ", "!", "NOT "])}${other.text}`, holds: (flight) => !other.holds(flight) },
    { ...one, text: pick([`(${one.text})`, `where ${one.text}`, `${one.text};`, `${one.text} and`, `${one.text},`]) },
    { text: `dep_delay${pick(["=>", "> =", "≥", " ge "])}${dep_delay}`, holds: (flight) => delay(flight) >= dep_delay },
    { text: `dep_delay=<${dep_delay}`, holds: (flight) => delay(flight) <= dep_delay },
    { text: `-99<dep_delay<${dep_delay}`, holds: (flight) => delay(flight) < dep_delay },
    { text: `origin${pick(["===", ":", " is ", "=~"])}${origin}`, holds: (flight) => flight.origin === origin },
    { text: `origin=${pick([`“${origin}”`, `\`${origin}\``, `'${origin}`, `${origin}"`, `[${origin}]`])}`, holds: (flight) => flight.origin === origin },
    { text: `dest=${dest[0]}${pick(["*", "%"])}`, holds: (flight) => flight.dest.startsWith(dest[0]) },
    { text: `origin=${pick(["JFK|EWR", "JFK,EWR", "JFK or EWR"])}`, holds: (flight) => flight.origin !== "LGA" },
  ]);
}

/** @type {(generate: (window: object[]) => Case, mayRefuse: boolean) => void} */
function compare(generate, mayRefuse) {
  const wrong = [];
  let selective = 0;
  for (let number = 0; number < CASES; number += 1) {
    const start = Math.floor(random() * (flights.length - WINDOW));
    const window = flights.slice(start, start + WINDOW);
    const { text, holds } = generate(window);
    const expected = window.map(holds);
    selective += Number(expected.includes(true) && expected.includes(false));

    try {
      const filter = new Filter(text);
      // Other producers write whole numbers as 10.0.
      const written = (line) => (random() < 0.5 ? line : line.replace(/(?<=":)-?\d+(?=[,}])/g, "$&.0"));
      const actual = lines.slice(start, start + WINDOW).map((line) => filter.matches(stored(written(line))));
      if (actual.join() !== expected.join()) wrong.push(text);
    } catch (error) {
      if (!mayRefuse || !/^invalid filter at character \d+: /.test(error.message)) wrong.push(`${text}: ${error.message}`);
    }
  }
  assert.deepEqual(wrong.slice(0, 10), [], `seed ${SEED}: ${wrong.length} of ${CASES} filters are wrong`);
  assert(selective > CASES / 4, `only ${selective} filters select some flights and not others`);
}

test("usual spellings select the same flights as a plain evaluation", () => compare(usual, false));

test("a filter with a slip selects what was meant, or is refused", () => compare(withSlip, true));

test("33 flights left JFK an hour late", () => {
  for (const text of ["dep_delay>=60 && origin=JFK", "dep_delay >= 60 and origin='JFK'"]) {
    const filter = new Filter(text);
    assert.equal(lines.filter((line) => filter.matches(stored(line))).length, 33, text);
  }
});

test("an error has the position of the mistake", () => {
  const positions = { "a=1 or b=2": 5, "a=>1": 2, "a='x": 3, "city=New York": 10, "a=1,": 5, "a": 2, "=1": 1, "𝒳=1 b": 5, "a='\\n'": 4 };
  for (const [text, position] of Object.entries(positions)) {
    assert.throws(() => new Filter(text), new RegExp(`invalid filter at character ${position}: `), text);
  }
  assert.throws(() => new Filter(`a=${"x".repeat(999)}`), /limit 1000/);
});

test("numbers are exact, and text stays text", () => {
  const value = String.raw`{"price":10.0,"id":12345678901234567891,"tiny":-1e-400,"zip":"01234","sum":"12.50","note":"it's \"a, b\"","a b":[{"c":null}]}`;
  const record = stored(value, [["x y", btoa("7")], ["raw", btoa("\xff")]]);
  const holding = ["price=10", "id>12345678901234567890", "id<1e999999999", "tiny<-0", "zip=01234", "sum=12.5", "sum>9", "'a b.0.c'=null", "header:'x y'<10"];
  const failing = ["price!=10", "id=12345678901234567890", "zip=1234", "sum='12.5'", "price>abc", "'a b.0.c'~ul", "'a b.0.c'='null'", "none!=1", "header:raw=''"];
  for (const text of [...holding, String.raw`note='it\'s "a, b"'`]) assert(new Filter(text).matches(record), text);
  for (const text of failing) assert(!new Filter(text).matches(record), text);
});

test("times are compared as instants", () => {
  const record = stored(`{"at":"2013-01-23T10:00:00Z","local":"2013-01-23 10:00:00.000001","day":"2013-01-23","us":"01/23/2013"}`);
  const holding = ["at=2013-01-23T15:00:00+05:00", "at>2013-01-23T10:30+0100", "at<'2013-01-23 10:01'", "at>2013-01-23", "at>2013-01", "at~2013-01-23"];
  for (const text of [...holding, "local>2013-01-23T10:00:00Z", "day=2013-01-23", "us=01/23/2013"]) assert(new Filter(text).matches(record), text);
  for (const text of ["at>2013-01-23T06:00:00-05:00", "at>='2013-01-23 11:00'"]) assert(!new Filter(text).matches(record), text);
});

test("a word that looks like another type is refused, unless it is in quotes", () => {
  for (const word of ["NULL", "True", "2013-1-2", "2013/01/02", "01/23/2013", "2013-13-01"]) {
    assert.throws(() => new Filter(`a>=${word}`), /at character 4: write /, word);
    assert(new Filter(`a>='${word}'`).matches(stored(`{"a":"${word}"}`)), word);
  }
});

test("an equality with another type is remarked", () => {
  for (const text of ["n=60m", "n!=other", "ok=yes", "tags=red", "tags!=red"]) {
    const filter = new Filter(text);
    assert.equal(filter.matches(stored(`{"n":60,"ok":true,"tags":["red"]}`)), text.includes("!="), text);
    assert.match(filter.remarks().join(), /^No record has text in the field /, text);
  }
});

test("a filter says what it could not compare", () => {
  const filter = new Filter("orign=JFK, dep_delay>60min, origin>5, header:source=web, dest=IAH");
  for (const line of [lines[0], `{"a":"${"x".repeat(2_000_000)}"}`]) filter.matches(stored(line));
  assert.deepEqual(filter.remarks(), [
    "No record has the field orign.",
    "No record has text in the field dep_delay.",
    "No record has a number in the field origin.",
    "No record has the header source.",
    "1 value was not compared: it is not a JSON object or array of at most 1.5 MiB.",
  ]);
});
