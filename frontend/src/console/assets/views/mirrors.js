// Mirrors, with their lag and their stopped partitions.

import { get } from "../api.js";
import { Table, definitions, h, pageHref } from "../dom.js";
import { count, counted, duration } from "../format.js";
import { flagIf } from "../values/words.js";
import { keepCurrent } from "./refresh.js";

/**
 * @typedef {{ name: string, lag_seconds: number, lag_offsets: number }} Progress
 * @typedef {{ partition: number, stopped: string | null, skipped_to: number | null }} Partition
 * @typedef {{ surplus_offsets: number, has_direct_writers: boolean, fence_pending: boolean, diverged: boolean, failure: string | null }} Remarks
 * @typedef {Progress & Remarks & { phase: string, partitions: Partition[] }} Topic
 * @typedef {Progress & { state: string, workers: string[], problems: string[], stopped_partitions: number, topic_count: number, topics: Topic[] }} Mirror
 */

/** @type {import("./refresh.js").Columns<Progress>} */
const LAG = [
  { title: "Lag", number: true, cell: (row) => duration(row.lag_seconds * 1_000) },
  { title: "Offsets behind", number: true, cell: (row) => count(row.lag_offsets) },
];

/** @param {{ name: string }} row */
const byName = (row) => row.name;

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function mirrors(page) {
  /** @type {import("./refresh.js").Columns<Mirror>} */
  const columns = [
    { title: "Mirror", head: true, fixed: true, cell: ({ name }) => h("a", { href: pageHref("mirrors", name) }, name) },
    { title: "State", cell: (row) => row.state },
    { title: "Topics", number: true, cell: (row) => count(row.topic_count) },
    ...LAG,
    { title: "Stopped partitions", number: true, cell: (row) => flagIf(row.stopped_partitions > 0, count(row.stopped_partitions)) },
    { title: "Problems", number: true, cell: (row) => flagIf(row.problems.length > 0, count(row.problems.length)) },
  ];
  const table = new Table("Mirrors", columns, byName, "There are no mirrors. Create one with the command carnax mirror create.");
  const introduction = h("p", null, "A mirror copies the topics of another cluster, at the same offsets, until they are promoted.");
  await keepCurrent(page, [introduction, table.element], async () => table.update((await get(["mirrors"], null, page.signal)).mirrors));
}

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function mirror(page) {
  /** @type {import("./refresh.js").Columns<Topic>} */
  const topicColumns = [
    { title: "Topic", head: true, fixed: true, cell: ({ name }) => h("a", { href: pageHref("topics", name) }, name) },
    { title: "Phase", cell: (row) => row.phase },
    ...LAG,
    { title: "Remarks", cell: remarks },
  ];
  /** @type {import("./refresh.js").Columns<{ name: string, stopped: string }>} */
  const stopColumns = [
    { title: "Partition", head: true, cell: byName },
    { title: "Cause and next step", kind: "prose", cell: (row) => row.stopped },
  ];
  const topics = new Table("Topics", topicColumns, byName, "No topic is copied yet.");
  const stops = new Table("Stopped partitions", stopColumns, byName, "No partition is stopped.");
  const summary = h("div");
  await keepCurrent(page, [summary, h("h2", null, "Stopped partitions"), stops.element, h("h2", null, "Topics"), topics.element], async () => {
    /** @type {Mirror} */
    const found = await get(["mirrors", page.name], null, page.signal);
    summary.replaceChildren(
      definitions([["State", found.state], ["Lag", duration(found.lag_seconds * 1_000)], ["Workers", count(found.workers.length)]]),
      ...found.problems.map((problem) => h("p", { class: "notice" }, problem)),
    );
    topics.update(found.topics);
    stops.update(found.topics.flatMap(stoppedPartitions));
  });
}

/** @param {Topic} topic */
function stoppedPartitions({ name, partitions }) {
  return partitions.flatMap(({ partition, stopped }) => (stopped ? [{ name: `${name}/${partition}`, stopped }] : []));
}

/** @param {Topic} topic */
function remarks(topic) {
  const all = [
    topic.has_direct_writers && "has writers at the source",
    topic.fence_pending && "a change of the fence at the source is pending",
    topic.diverged && "the source has other records at these offsets",
    topic.partitions.some((one) => one.skipped_to) && "the source deleted some records before they were copied",
    topic.surplus_offsets > 0 && `${counted(topic.surplus_offsets, "offset of the source is", "offsets of the source are")} missing here`,
    topic.failure && `promotion failed: ${topic.failure}`,
  ];
  return all.filter(Boolean).join("; ");
}
