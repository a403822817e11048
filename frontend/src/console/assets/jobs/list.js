// The jobs of a queue in one state. A list reads records, so it does not refresh itself.

import { h } from "../dom.js";
import { count, counted } from "../format.js";
import { redriveAllButton } from "./actions.js";
import { COLUMNS } from "./columns.js";
import { STATES } from "./counts.js";
import { readPage } from "./job.js";
import { Scan } from "./scan.js";
import { QueueHead, listHref } from "./sections.js";
import { JobTable } from "./table.js";

const PAGE_SIZE = 50;
const SOONEST_MAX = 500;
const SCAN_PAGE_SIZE = 1_000;

/** @typedef {import("./job.js").Job} Job */
/** @typedef {import("./scan.js").Step} Step */
/** @typedef {{ jobs: Job[], read: number, requests: number, after?: string }} Found */

/**
 * @param {import("../views/refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function jobList(page) {
  const { main, name, query, signal } = page;
  const { state } = STATES.find((it) => it.state === query.get("state")) ?? STATES[0];
  const isByTime = state === "scheduled" && query.get("order") !== "id";
  const wanted = query.has("more") ? SOONEST_MAX : PAGE_SIZE;
  const head = new QueueHead(page, state);
  const pages = h("p", { class: "pages" });

  /** @type {Found} */
  let found;
  const scan = new Scan(signal, (phase) => {
    const isComplete = phase === "finished";
    if (isComplete || found.jobs.length > 0) table.show(found.jobs, `There are no ${query.has("after") ? "further " : ""}${state} jobs.`);
    if (isComplete) pages.replaceChildren(...(isByTime ? scheduleLinks(name, found, wanted) : pageLinks(page, state, found)));
    if (isComplete || (phase === "running" && found.requests === 0)) return null;
    if (!isByTime || found.read === 0) return { text: phase === "running" ? `Looking for ${state} jobs…` : "The list is not loaded yet." };
    const read = `${counted(found.read, "job", "jobs")} read`;
    return { text: phase === "running" ? `Sorting by time: ${read}…` : `Paused with ${read}. Others may be due earlier.`, fraction: found.read / head.counts.scheduled };
  });
  const load = async () => {
    found = { jobs: [], read: 0, requests: 0 };
    await scan.start([isByTime ? soonestStep(page, found, wanted, { soonest: wanted }) : pageStep(page, state, found, query.get("after"))]);
    return found.requests > 0;
  };
  const table = new JobTable(COLUMNS[state], signal);

  if (state === "dead") table.bar.append(redriveAllButton(name, () => head.counts.dead, signal));
  main.append(scan.element, table.element, pages);
  head.keepCurrent();
  await head.snapshot(load);
}

/**
 * Reads up to the first page that has jobs. The server can return empty ones, for example of the dead letters of other queues.
 * @type {(page: import("../views/refresh.js").Page, state: string, found: Found, after: string | null) => Step}
 */
const pageStep = (page, state, found, after) => async () => {
  const read = await readPage(page.name, { state, after, max: PAGE_SIZE }, page.signal);
  Object.assign(found, { jobs: read.jobs, after: read.after, requests: found.requests + 1 });
  return read.jobs.length === 0 && read.after ? [pageStep(page, state, found, read.after)] : [];
};

/**
 * Keeps the jobs that are due first. With `soonest`, the server leaves out most of the others.
 * @type {(page: import("../views/refresh.js").Page, found: Found, wanted: number, query: { soonest?: number, after?: string }) => Step}
 */
const soonestStep = (page, found, wanted, query) => async () => {
  const { jobs, after } = await readPage(page.name, { state: "scheduled", max: SCAN_PAGE_SIZE, ...query }, page.signal);
  found.jobs = [...found.jobs, ...jobs].sort((a, b) => (a.due_at ?? 0) - (b.due_at ?? 0)).slice(0, wanted);
  Object.assign(found, { read: found.read + jobs.length, requests: found.requests + 1 });
  if (after) return [soonestStep(page, found, wanted, { ...query, after })];
  if (!query.soonest || found.jobs.length === wanted) return [];
  // Erased and compacted jobs count among the soonest, so there may be later ones.
  Object.assign(found, { jobs: [], read: 0 });
  return [soonestStep(page, found, wanted, {})];
};

/**
 * @param {import("../views/refresh.js").Page} page
 * @param {string} state
 * @param {Found} found
 * @returns {HTMLElement[]}
 */
function pageLinks({ name, query }, state, { after }) {
  /** @type {Record<string, string>} */
  const list = state === "scheduled" ? { state, order: "id" } : { state };
  return [
    query.has("after") && h("a", { href: listHref(name, list) }, "First page"),
    after && h("a", { href: listHref(name, { ...list, after }) }, "Next page"),
    state === "scheduled" && h("a", { href: listHref(name, { state }) }, "Show the next jobs first"),
  ].filter(Boolean);
}

/**
 * @param {string} queue
 * @param {Found} found
 * @param {number} wanted
 * @returns {HTMLElement[]}
 */
function scheduleLinks(queue, { jobs }, wanted) {
  if (jobs.length === 0) return [];
  const hasMore = jobs.length === wanted && wanted < SOONEST_MAX;
  return [
    h("span", { class: "soft" }, `The next ${jobs.length === 1 ? "job" : `${count(jobs.length)} jobs`}, by time.`),
    hasMore && h("a", { href: listHref(queue, { state: "scheduled", more: "" }) }, `Show the next ${SOONEST_MAX}`),
    h("a", { href: listHref(queue, { state: "scheduled", order: "id" }) }, "List all by id"),
  ].filter(Boolean);
}
