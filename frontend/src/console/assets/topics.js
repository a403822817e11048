// Lists and creates topics.

import { onSubmit } from "./actions/action.js";
import { get, path } from "./api.js";
import { Table, field, h, options, pageHref } from "./dom.js";
import { Rates, bytes, count, duration, rate } from "./format.js";
import { Appends, countRecords, topicWithHoles } from "./holes.js";
import { LIMITS, nameFilter, textInput } from "./views/inputs.js";
import { keepCurrent } from "./views/refresh.js";
import { unlessHidden } from "./views/visibility.js";

const PAGE_SIZE = 25;
const REFRESH_INTERVAL = 5_000;
const PARALLEL_REQUESTS = 4;

export async function topics({ main, query, signal }) {
  const contains = query.get("contains") ?? "";
  const after = query.get("after");
  const rates = new Rates();
  const appends = new Appends();
  // The previous values are shown until the new ones are loaded.
  let known = new Map();
  const table = new Table("Topics", columns(), (topic) => topic.name, unlessHidden("topics", contains ? "No matching topics." : "There are no topics yet."));
  const pages = h("p", { class: "pages" });
  const create = createForm();
  const filter = nameFilter("topics", contains);
  filter.append(h("a", { class: "aside", href: pageHref("deleted-topics") }, "Deleted topics"));
  main.append(filter);
  await keepCurrent({ main, signal }, [table.element, pages, create], async (reveal) => {
    const page = await get(["topics"], { contains: contains || null, after, limit: PAGE_SIZE }, signal);
    create.open ||= page.topics.length === 0 && !contains;
    const rows = page.topics.map((topic) => ({ ...known.get(topic.name), ...topic }));
    table.update(rows);
    pages.replaceChildren(...links(contains, after, page.next_after));
    reveal();
    await forEachParallel(rows, async (row) => {
      Object.assign(row, sums(await topicWithHoles(row.name, signal), rates, appends));
    });
    known = new Map(rows.map((row) => [row.name, row]));
    table.update(rows);
  }, REFRESH_INTERVAL);
}

function sums(topic, rates, appends) {
  const sum = (of) => topic.partition_offsets.reduce((total, partition) => total + of(partition), 0);
  const appended = sum((partition) => appends.total(topic.topic_id, partition));
  const size = sum((partition) => partition.bytes);
  return {
    records: sum((partition) => countRecords(partition)),
    size,
    recordRate: rates.of(`${topic.topic_id} records`, appended, performance.now()),
  };
}

async function forEachParallel(rows, task) {
  const waiting = [...rows];
  const worker = async () => {
    for (let row = waiting.shift(); row; row = waiting.shift()) {
      try {
        await task(row);
      } catch (error) {
        // The topic may have been deleted since it was listed.
        if (error.status !== 404) throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, worker));
}

function columns() {
  const retention = (topic) => {
    const millis = Number(topic.config["retention.ms"]);
    return Number.isFinite(millis) && millis >= 0 ? duration(millis) : "unlimited";
  };
  return [
    { title: "Topic", head: true, fixed: true, cell: (topic) => h("a", { href: pageHref("topics", topic.name) }, topic.name) },
    { title: "Partitions", number: true, kind: "minor", cell: (topic) => count(topic.partitions) },
    { title: "Records, at most", number: true, cell: (topic) => count(topic.records) },
    { title: "Size", number: true, cell: (topic) => bytes(topic.size) },
    { title: "Record rate", number: true, kind: "minor", cell: (topic) => rate(topic.recordRate) },
    { title: "Retention", number: true, kind: "minor", cell: retention },
    { title: "Browse", untitled: true, kind: "minor", fixed: true, cell: (topic) => h("a", { href: pageHref("topics", topic.name, "records"), "aria-label": `View records of ${topic.name}` }, "View records") },
  ];
}

function links(contains, after, next) {
  const to = (from) => {
    const query = new URLSearchParams(Object.entries({ contains, after: from }).filter(([, value]) => value));
    return query.size > 0 ? `#/topics?${query}` : "#/topics";
  };
  return [
    after ? h("a", { href: to(null) }, "First page") : null,
    next ? h("a", { href: to(next) }, "Next page") : null,
  ].filter(Boolean);
}

function createForm() {
  const name = textInput(LIMITS.name, { required: true, pattern: "[A-Za-z0-9._\\-]+" });
  const partitions = h("input", { type: "number", min: "1", max: "10000", value: "1", required: true });
  const policy = h("select", null, options([["delete", "delete old records"], ["compact", "keep the newest record of each key"], ["compact,delete", "both"]]));
  const retention = h("input", { type: "number", min: "0", max: "1000000", step: "any", placeholder: "7" });
  const form = h(
    "form",
    { autocomplete: "off" },
    h(
      "div",
      { class: "fields" },
      field("Name", name, "Letters, digits, dots, underscores and hyphens."),
      field("Partitions", partitions, "The number can be increased later, not reduced."),
      field("Cleanup policy", policy),
      field("Retention in days", retention, "Leave empty for the default of the cluster."),
    ),
    h("button", { class: "main" }, "Create the topic"),
  );
  onSubmit(form, async (send) => {
    const config = {};
    if (policy.value !== "delete") config["cleanup.policy"] = policy.value;
    if (retention.value !== "") config["retention.ms"] = Math.round(Number(retention.value) * 86_400_000);
    const topic = name.value.trim();
    const { status } = await send("PUT", path(["topics", topic]), { body: { partitions: Number(partitions.value), config } });
    const more = [h("a", { href: pageHref("topics", topic, "records") }, "View records")];
    if (status !== 201) return { text: `The topic ${topic} already exists. Nothing was changed.`, isUnexpected: true, more };
    form.reset();
    return { text: `The topic ${topic} was created.`, more };
  });
  return h("details", { class: "card" }, h("summary", null, "Create a topic"), form);
}
