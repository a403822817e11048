// The partitions, write rates and configuration of a topic.

import { get } from "./api.js";
import { Table, definitions, h, loadInto, pageHref } from "./dom.js";
import { Rates, bytes, count, rate, time } from "./format.js";
import { groupTable } from "./groups.js";
import { Appends, countRecords, topicWithHoles } from "./holes.js";
import { topicActions } from "./settings.js";
import { settingText } from "./values/words.js";
import { Chart, charts } from "./views/chart.js";
import { keepCurrent } from "./views/refresh.js";

const GROUPS_MAX = 200;

/** Links to the pages of a topic. */
export function sections(name, current) {
  const link = (text, href, section) => h("a", { href, "aria-current": section === current ? "page" : null }, text);
  return h(
    "nav",
    { class: "sections", "aria-label": `Topic ${name}` },
    link("Summary", pageHref("topics", name), "overview"),
    link("Records", pageHref("topics", name, "records"), "records"),
  );
}

export async function topic({ main, name, signal }) {
  const rates = new Rates();
  const appends = new Appends();
  const summary = h("div");
  const partitions = new Table("Partitions", columns(name), ({ partition }) => partition);
  const config = new Table("Configuration", [
    { title: "Setting", head: true, mono: true, cell: ([key]) => key },
    { title: "Value", cell: ([key, value]) => settingText(key, String(value)) },
  ], ([key]) => key);
  const groups = groupTable("No group reads this topic.", true);
  const moreGroups = h("p", { hidden: true }, `Only the first ${GROUPS_MAX} groups are shown.`);
  const recordChart = new Chart("Appended records", rate);
  const byteChart = new Chart("Growth", (value) => rate(value, "bytes"));
  const lagChart = new Chart("Largest lag of a group, at most", count);
  let topic;
  const content = [
    summary,
    charts(recordChart, byteChart, lagChart),
    h("h2", null, "Partitions"),
    partitions.element,
    h("h2", null, "Groups"),
    groups.element,
    moreGroups,
    h("h2", null, "Configuration"),
    config.element,
    topicActions(() => topic, signal),
  ];
  main.append(sections(name, "overview"));
  const refresh = async () => {
    topic = await topicWithHoles(name, signal);
    const now = performance.now();
    const rows = topic.partition_offsets.map((row) => ({
      ...row,
      recordRate: rates.of(`${topic.topic_id} ${row.partition} records`, appends.total(topic.topic_id, row), now),
      byteRate: rates.of(`${topic.topic_id} ${row.partition} bytes`, row.bytes, now),
    }));
    summary.replaceChildren(totals(topic, rows));
    partitions.update(rows);
    config.update(Object.entries(topic.config));
    const total = (of) => (rows.some((row) => of(row) === null) ? null : rows.reduce((sum, row) => sum + Math.max(0, of(row)), 0));
    recordChart.add(total((row) => row.recordRate));
    byteChart.add(total((row) => row.byteRate));
    const readers = await loadInto(groups.element, get(["groups"], { topic: name, limit: GROUPS_MAX }, signal));
    if (!readers) return;
    groups.update(readers.groups);
    lagChart.element.hidden = readers.groups.length === 0;
    lagChart.add(Math.max(0, ...readers.groups.map((group) => group.lag ?? 0)));
    moreGroups.hidden = !readers.next_after;
  };
  await keepCurrent({ main, signal }, content, refresh);
}

function totals(topic, rows) {
  const sum = (of) => rows.reduce((total, row) => total + of(row), 0);
  // Small appends with append.durability=quorum.
  const waiting = sum((row) => row.high_watermark - (row.archived_until ?? row.high_watermark));
  const inTransactions = sum((row) => (row.end_offset ?? row.high_watermark) - row.high_watermark);
  const isKnown = rows.every((row) => row.recordRate !== null);
  return definitions([
    ["Records, at most", count(sum((row) => countRecords(row)))],
    ["Size", bytes(sum((row) => row.bytes))],
    ...(waiting > 0 ? [["Not in the object store yet", count(waiting)]] : []),
    ...(inTransactions > 0 ? [["Behind open transactions", h("a", { href: "#/transactions" }, count(inTransactions))]] : []),
    ["Record rate", isKnown ? rate(sum((row) => row.recordRate)) : "–"],
    ["Partitions", count(topic.partitions)],
    ...((topic.config["table.mode"] ?? "off") === "off" ? [] : [["Table", h("a", { href: pageHref("tables", topic.name) }, topic.config["table.mode"])]]),
    ["Created", time(topic.created)],
    ["Id", h("span", { class: "mono" }, topic.topic_id)],
  ]);
}

function columns(name) {
  const href = ({ partition }) => `${pageHref("topics", name, "records")}?partition=${partition}&from=last`;
  return [
    {
      title: "Partition",
      head: true,
      fixed: true,
      number: true,
      cell: (row) => h("a", { href: href(row), "aria-label": `Records of partition ${row.partition}` }, String(row.partition)),
    },
    { title: "Log start offset", number: true, cell: (row) => count(row.log_start_offset) },
    { title: "End offset", number: true, cell: (row) => count(row.high_watermark) },
    { title: "Records, at most", number: true, cell: (row) => count(countRecords(row)) },
    { title: "Size", number: true, cell: (row) => bytes(row.bytes) },
    { title: "Record rate", number: true, cell: (row) => rate(row.recordRate) },
    { title: "Data rate", number: true, cell: (row) => rate(row.byteRate, "bytes") },
  ];
}
