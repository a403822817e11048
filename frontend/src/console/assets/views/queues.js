// Queues with their counts, the age of their oldest job, and their dead letters.

import { onSubmit } from "../actions/action.js";
import { get, path } from "../api.js";
import { Table, definitions, field, h, pageHref } from "../dom.js";
import { Rates, count, counted, duration, rate } from "../format.js";
import { clearButtons } from "../jobs/clear.js";
import { STATES, isFull, isStalled } from "../jobs/counts.js";
import { QueueHead, listHref } from "../jobs/sections.js";
import { flag, flagIf, settingText, spaced } from "../values/words.js";
import { Chart, charts } from "./chart.js";
import { LIMITS, textInput } from "./inputs.js";
import { keepCurrent, nextPage } from "./refresh.js";
import { unlessHidden } from "./visibility.js";

const PAGE_SIZE = 200;

/** @typedef {import("../jobs/counts.js").Queue} Queue */
/** @typedef {import("../jobs/counts.js").Partition} Partition */
/** @template Row @typedef {import("./refresh.js").Columns<Row>} Columns */

/**
 * @param {Queue} queue
 * @returns {HTMLElement | string}
 */
function status(queue) {
  const limit = queue.limited_by ? `, limited by ${queue.limited_by}` : "";
  return flagIf(isStalled(queue) || isFull(queue), spaced(queue.status) + limit);
}

/**
 * A count that leads to its jobs.
 * @param {Queue} queue
 * @param {string} state
 * @returns {HTMLElement}
 */
function countLink(queue, state) {
  const number = queue.counts[state];
  if (number === 0) return h("span", { class: "soft" }, "0");
  const label = `${counted(number, `${state} job`, `${state} jobs`)} of ${queue.name}`;
  return h("a", { href: listHref(queue.name, { state }), "aria-label": label }, flagIf(state === "dead", count(number)));
}

/** @type {Columns<Queue>} */
export const QUEUE_COLUMNS = [
  { title: "Queue", head: true, fixed: true, cell: ({ name }) => h("a", { href: pageHref("queues", name) }, name) },
  { title: "Status", cell: status },
  ...STATES.map(({ state, title }) => ({
    title,
    number: true,
    kind: state === "scheduled" || state === "leased" ? "minor" : undefined,
    cell: (/** @type {Queue} */ queue) => countLink(queue, state),
  })),
  { title: "Oldest job", number: true, kind: "minor", cell: (queue) => duration(queue.oldest_age_ms) },
];

/** @type {Columns<Partition>} */
const PARTITION_COLUMNS = [
  { title: "Topic", head: true, fixed: true, cell: ({ topic }) => h("a", { href: pageHref("topics", topic) }, topic) },
  { title: "Partition", number: true, cell: ({ partition }) => count(partition) },
  { title: "Oldest unfinished offset", number: true, cell: (row) => (row.start_offset < row.high_watermark ? count(row.start_offset) : "–") },
  { title: "Next offset", number: true, cell: (row) => count(row.next_offset) },
  { title: "End offset", number: true, cell: (row) => count(row.high_watermark) },
];

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function queues(page) {
  const table = new Table("Queues", QUEUE_COLUMNS, (/** @type {Queue} */ queue) => queue.name, unlessHidden("queues", "There are no queues yet."));
  const pages = h("p", { class: "pages" });
  await keepCurrent(page, [table.element, pages, createForm(page.signal)], async () => {
    const list = await get(["queues"], { after: page.query.get("after"), limit: PAGE_SIZE }, page.signal);
    table.update(list.queues);
    pages.replaceChildren(...nextPage("queues", list.next_after));
  });
}

/**
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
function createForm(signal) {
  const name = textInput(LIMITS.name, { required: true });
  const topics = textInput(LIMITS.names, { required: true });
  const deadLetters = textInput(LIMITS.name);
  const attempts = h("input", { type: "number", min: "1", max: "1000", placeholder: "5" });
  const fields = [
    field("Name", name, null),
    field("Topics", topics, "Existing topics, separated by commas."),
    field("Attempts", attempts, null),
    field("Dead-letter topic", deadLetters, "Optional. Without one, the queue keeps its dead jobs."),
  ];
  const form = h("form", null, h("div", { class: "fields" }, fields), h("button", { class: "main" }, "Create the queue"));
  onSubmit(form, async (send) => {
    const wanted = name.value.trim();
    const entries = [["deliveries.max", attempts.value], ["dead.letter.topic", deadLetters.value.trim()]].filter(([, value]) => value !== "");
    const body = { topics: topics.value.split(/[\s,]+/).filter(Boolean), config: Object.fromEntries(entries) };
    // The request would add the topics to an existing queue.
    const { queues: [first] } = await get(["queues"], { prefix: wanted, limit: 1 }, signal);
    if (first?.name === wanted) throw new Error(`the queue ${wanted} already exists`);

    const { status } = await send("POST", path(["queues", wanted, "declare"], null), { body });
    const goTo = pageHref("queues", wanted);
    if (status === 201) return { text: `The queue ${wanted} was created.`, goTo };
    return { text: `The queue ${wanted} already exists. It has these topics now, and keeps its settings.`, isUnexpected: true, goTo };
  });
  return h("details", { class: "card" }, h("summary", null, "Create a queue"), form);
}

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function queue(page) {
  const [summary, totals, deadLetters, settings] = [h("div", null), h("div", null), h("p", null), h("div", null)];
  const [waiting, done, rates] = [new Chart("Waiting", count), new Chart("Acknowledged", (value) => rate(value, "messages")), new Rates()];
  const partitions = new Table("Partitions", PARTITION_COLUMNS, (/** @type {Partition} */ row) => `${row.topic} ${row.partition}`);
  const controls = controlForm(page);
  const head = new QueueHead(page, "summary");
  const content = [summary, controls.element, charts(waiting, done), h("h2", null, "Totals"), totals, h("h2", null, "Dead letters"), deadLetters];
  let shownDeadLetters = "";
  await keepCurrent(page, [...content, h("h2", null, "Partitions"), partitions.element, h("h2", null, "Configuration"), settings], async () => {
    /** @type {Queue} */
    const found = await get(["queues", page.name], null, page.signal);
    head.show(found);
    summary.replaceChildren(currentCounts(found));
    totals.replaceChildren(totalCounts(found));
    controls.show(found.paused);
    waiting.add(found.counts.waiting);
    done.add(rates.of("acknowledged", found.totals.acknowledged, performance.now()));
    // Replacing the link would take the focus from it.
    const advice = h("span", null, deadLetterAdvice(found));
    if (advice.textContent !== shownDeadLetters) deadLetters.replaceChildren(advice);
    shownDeadLetters = advice.textContent;
    partitions.update(found.partitions ?? []);
    settings.replaceChildren(definitions(Object.entries(found.config).map(([name, value]) => [name, settingText(name, value)])));
  });
}

/**
 * @param {Queue} queue
 * @returns {HTMLElement}
 */
function currentCounts(queue) {
  return definitions([
    ["Status", h("span", { "data-status": queue.status }, status(queue))],
    ...STATES.map(({ state, title }) => [title, namedCount(`counts.${state}`, queue.counts[state])]),
    ["Oldest job", duration(queue.oldest_age_ms)],
    ...(queue.retention_overdue_ms ? [["Retention delayed by", duration(queue.retention_overdue_ms)]] : []),
    ...(queue.dead_letters_stopped ? [["Dead letters stopped", flag(queue.dead_letters_stopped)]] : []),
  ]);
}

/**
 * @param {Queue} queue
 * @returns {HTMLElement}
 */
function totalCounts({ totals, cancelled, discarded, forgotten, skipped }) {
  return definitions([
    ["Acknowledged", namedCount("totals.acknowledged", totals.acknowledged), "Finished by a worker"],
    ["Cancelled", namedCount("totals.cancelled", cancelled), "Singly, or by a purge"],
    ["Discarded", namedCount("totals.discarded", discarded), "Dead, and given up"],
    ["Dead-lettered", namedCount("totals.dead_lettered", totals.dead_lettered), "Copied to the dead-letter topic"],
    ["Expired", namedCount("totals.expired", totals.expired, true), "Unfinished, and removed by retention or a trim"],
    ["Forgotten", namedCount("forgotten", forgotten, true), "Dead, and removed by retention or a limit"],
    ["Skipped", namedCount("skipped", skipped), "At most this many were removed by key compaction or an erasure"],
  ]);
}

/**
 * A number with a name, by which tests compare it with the API.
 * @type {(name: string, number: number | undefined, isLoss?: boolean) => HTMLElement}
 */
const namedCount = (name, number, isLoss = false) => h("span", { "data-count": name }, flagIf(isLoss && Boolean(number), count(number)));

/**
 * @param {import("./refresh.js").Page} page
 * @returns {{ element: HTMLElement, show: (isPaused: boolean) => void }}
 */
function controlForm({ name }) {
  const button = h("button", { class: "toggle" });
  const form = h("form", { class: "row" }, button, clearButtons(name));
  const show = (/** @type {boolean} */ isPaused) => {
    [button.value, button.textContent] = isPaused ? ["resume", "Resume the queue"] : ["pause", "Pause the queue"];
  };
  onSubmit(form, async (send) => {
    const { body } = await send("POST", path(["queues", name, button.value], null), { body: {} });
    return { text: body.paused ? "The queue is paused." : "The queue is not paused any more." };
  });
  return { element: form, show };
}

/**
 * @param {Queue} queue
 * @returns {(string | HTMLElement)[]}
 */
function deadLetterAdvice({ config }) {
  const topic = config["dead.letter.topic"];
  if (!topic) return ["The queue keeps its dead jobs, without a dead-letter topic. They can be sent back until retention deletes them."];
  const link = h("a", { href: pageHref("topics", topic, "records") }, topic);
  return ["Jobs that fail too often are copied to the topic ", link, "."];
}
