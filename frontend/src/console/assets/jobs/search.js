// Finds jobs in one queue or in all. The server looks up an id and a once key; for a key or a text, the browser reads the lists.

import { Problem, get } from "../api.js";
import { failure, h } from "../dom.js";
import { count, counted, time } from "../format.js";
import { encode, memorySize } from "../record.js";
import { reloadWith } from "../views/refresh.js";
import { seesAll } from "../views/visibility.js";
import { searchColumns } from "./columns.js";
import { withoutRedriveQueues } from "./counts.js";
import { keyOf, readJob, readPage } from "./job.js";
import { Scan } from "./scan.js";
import { QueueHead, searchForm } from "./sections.js";
import { JobTable } from "./table.js";

const ID = /^[0-9A-Z]{26}-\d+-\d+$/i;
/** Names a job too, but can also be a key or a text. */
const POSITION = /^[\w.-]+\/\d+\/\d+$/;
const JSON_ESCAPE = /\\(u[0-9a-fA-F]{4}|["\\/bfnrt])/g;
const UTF8 = new TextDecoder();
const PAGE_SIZE = 1_000;
/** The limits of the exact matches that are shown, and again of the others. */
const SHOWN_MAX = 200;
const SHOWN_BYTES_MAX = 8 * 1024 * 1024;
/** The lists that are usually short come first. */
const SEARCHED_STATES = ["dead", "leased", "scheduled", "waiting"];
const HELP = "An id or a once key finds a job at once. A key or a text is searched in the keys, values, headers and errors of the waiting, scheduled, leased and dead jobs.";

/** @typedef {import("./job.js").Job} Job */
/** @typedef {import("./scan.js").Step} Step */

/**
 * @param {import("../views/refresh.js").Page} page its name is null for all queues
 * @returns {Promise<void>}
 */
export async function jobSearch(page) {
  const { main, name, query, signal } = page;
  const text = (query.get("q") ?? "").trim();
  if (name) new QueueHead(page, null).keepCurrent();
  else main.append(searchForm(null, text));
  if (text === "") {
    main.append(h("p", { class: "hint" }, HELP));
    return main.querySelector("input")?.focus();
  }

  const search = new Search(text, signal);
  /** @type {Job[]} */
  const changed = [];
  const table = new JobTable(searchColumns(text, !name), signal, (jobs) => changed.push(...jobs));
  const age = h("div", { class: "hint" }, `The search began at ${time(Date.now())}.`);
  const reload = async () => {
    for (const job of changed.splice(0)) search.replace(await readJob(job.queue, job.id, signal));
    table.show(search.jobs, "");
  };
  reloadWith(signal, () => reload().catch((error) => age.append(failure(error))));

  const nothingFound = async () => `No job was found. ${name || (await seesAll("queues")) ? "" : "This token may not see all queues. "}${HELP}`;
  let shown = 0;
  const scan = new Scan(signal, (phase) => {
    const { jobs } = search;
    if (phase !== "running" || jobs.length > shown) table.show(jobs, phase === "finished" ? nothingFound : "");
    shown = jobs.length;
    return { text: `${{ running: "Searching…", paused: "Paused.", finished: "Search finished." }[phase]} ${search.summary}`, fraction: search.read / search.total };
  });
  main.append(scan.element, table.element, age);
  await scan.start([name ? search.oneQueue(name) : search.allQueues(null)]);
}

/** Matches up to a limit. */
class Matches {
  /** @type {Map<string, Job>} */
  jobs = new Map();
  omitted = 0;
  #bytes = 0;

  /** @param {Job} job */
  add(job) {
    if (this.jobs.has(keyOf(job))) return;
    if (this.jobs.size >= SHOWN_MAX || this.#bytes >= SHOWN_BYTES_MAX) {
      this.omitted += 1;
      return;
    }
    this.jobs.set(keyOf(job), job);
    this.#bytes += memorySize(job);
  }
}

/** The steps of a search, and what they have found. */
class Search {
  read = 0;
  total = 0;
  /** By id, once key or key. Many partial matches cannot displace them. */
  #exact = new Matches();
  #partial = new Matches();
  /** @type {Set<string>} */
  #refused = new Set();
  /** @type {Set<string>} */
  #queues = new Set();
  #text;
  #key;
  #part;
  #signal;

  /**
   * @param {string} text
   * @param {AbortSignal} signal
   */
  constructor(text, signal) {
    this.#text = text;
    this.#key = encode(text);
    this.#part = text.toLowerCase();
    this.#signal = signal;
  }

  /** @returns {Job[]} */
  get jobs() {
    return [...this.#exact.jobs.values(), ...this.#partial.jobs.values()];
  }

  /** @returns {string} */
  get summary() {
    const omitted = this.#exact.omitted + this.#partial.omitted;
    const all = this.jobs.length + omitted;
    const exact = this.#exact.jobs.size;
    const read = this.read < this.total ? `${count(this.read)} of ${counted(this.total, "job", "jobs")}` : counted(this.read, "job", "jobs");
    return [
      `${counted(all, "match", "matches")}${this.read > 0 ? ` in ${read}` : ""}.`,
      exact > 0 && exact < all && (exact === 1 ? "The exact match comes first." : `The ${count(exact)} exact matches come first.`),
      omitted > 0 && `Only ${count(all - omitted)} are shown.`,
      this.#refused.size > 0 && `This token may not read the jobs of ${[...this.#refused].join(", ")}.`,
    ].filter(Boolean).join(" ");
  }

  /** @param {Job} job in its new state */
  replace(job) {
    for (const { jobs } of [this.#exact, this.#partial]) {
      if (jobs.has(keyOf(job))) jobs.set(keyOf(job), job);
    }
  }

  /** @type {(name: string) => Step} */
  oneQueue = (name) => async () => this.#plan([await get(["queues", name], null, this.#signal)]);

  /** @type {(after: string | null) => Step} */
  allQueues = (after) => async () => {
    const { queues, next_after } = await get(["queues"], { after }, this.#signal);
    return [...this.#plan(withoutRedriveQueues(queues, this.#queues)), ...(next_after ? [this.allQueues(next_after)] : [])];
  };

  /**
   * @param {import("./counts.js").Queue[]} queues
   * @returns {Step[]}
   */
  #plan(queues) {
    const isId = ID.test(this.#text);
    const lookups = queues.flatMap(({ name }) => [
      ...(isId || POSITION.test(this.#text) ? [this.#lookup(name, async () => [await readJob(name, this.#text, this.#signal)])] : []),
      this.#lookup(name, async () => (await readPage(name, { once: this.#text }, this.#signal)).jobs),
    ]);
    if (isId) return lookups;
    const lists = SEARCHED_STATES.flatMap((state) => queues.map((queue) => ({ name: queue.name, state, size: queue.counts[state] })));
    this.total += lists.reduce((sum, { size }) => sum + size, 0);
    return [...lookups, ...lists.filter(({ size }) => size > 0).map(({ name, state }) => this.#list(name, state, undefined))];
  }

  /** @type {(queue: string, find: () => Promise<Job[]>) => Step} */
  #lookup = (queue, find) => async () => {
    try {
      for (const job of await find()) this.#exact.add(job);
    } catch (error) {
      // The id is one of another queue, or the text cannot be a once key.
      if (!(error instanceof Problem) || error.retryable) throw error;
      if (error.status === 403) this.#refused.add(queue);
    }
    return [];
  };

  /** @type {(queue: string, state: string, after: string | undefined) => Step} */
  #list = (queue, state, after) => async () => {
    try {
      const page = await readPage(queue, { state, after, max: PAGE_SIZE }, this.#signal);
      for (const job of page.jobs) this.#compare(job);
      this.read += page.jobs.length;
      return page.after ? [this.#list(queue, state, page.after)] : [];
    } catch (error) {
      if (!(error instanceof Problem) || (error.status !== 403 && error.code !== "queue_not_found")) throw error;
      if (error.status === 403) this.#refused.add(queue);
      return [];
    }
  };

  /**
   * The headers of Carnax have times and offsets, in which many numbers would be found.
   * @param {Job} job
   */
  #compare(job) {
    if (job.key === this.#key) return this.#exact.add(job);
    const headers = job.headers.filter(([name]) => !String(name).startsWith("carnax-")).map(([, value]) => value);
    const texts = [job.error, ...[job.key, job.value, ...headers].flatMap((field) => (field ? readings(field) : []))];
    const contains = texts.some((text) => text?.toLowerCase().includes(this.#part));
    if (contains && !this.#exact.jobs.has(keyOf(job))) this.#partial.add(job);
  }
}

/**
 * The bytes of a field as text, which includes the strings in Avro and Protobuf. Many libraries escape characters in JSON, so a
 * second text has these restored.
 * @param {string} base64
 * @returns {string[]}
 */
function readings(base64) {
  const raw = atob(base64);
  const text = /[\x80-\xff]/.test(raw) ? UTF8.decode(Uint8Array.from(raw, (byte) => byte.charCodeAt(0))) : raw;
  return text.includes("\\") ? [text, text.replace(JSON_ESCAPE, (escape) => JSON.parse(`"${escape}"`))] : [text];
}
