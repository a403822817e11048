// Groups with their members, offsets and lag.

import { get } from "./api.js";
import { Table, definitions, h, pageHref } from "./dom.js";
import { count, ranges } from "./format.js";
import { resetButton } from "./reset.js";
import { flagIf, moment } from "./values/words.js";
import { Chart, charts } from "./views/chart.js";
import { nameFilter } from "./views/inputs.js";
import { keepCurrent } from "./views/refresh.js";
import { unlessHidden } from "./views/visibility.js";

const REFRESH_INTERVAL = 4_000;
const PAGE_SIZE = 200;
const OFFSET_PAGES_MAX = 20;
// Consumers that choose their partitions themselves are not members, and usually have a small lag.
const LARGE_LAG = 1_000;

export async function groups({ main, query, signal }) {
  const contains = query.get("contains") ?? "";
  const after = query.get("after");
  const pages = h("p", { class: "pages" });
  const table = groupTable(contains ? "No matching groups." : "There are no groups yet. The first member creates a group.");
  main.append(nameFilter("groups", contains));
  await keepCurrent({ main, signal }, [table.element, pages], async () => {
    const page = await get(["groups"], { contains: contains || null, after, limit: PAGE_SIZE }, signal);
    table.update(page.groups);
    const next = new URLSearchParams({ ...(contains ? { contains } : {}), after: page.next_after });
    pages.replaceChildren(...(page.next_after ? [h("a", { href: `#/groups?${next}` }, "Next page")] : []));
  }, REFRESH_INTERVAL);
}

/** A table of groups with their lag, in all topics or in one. */
export function groupTable(empty, isForTopic = false) {
  const offsets = { title: "Partitions with an offset", number: true, kind: "minor", cell: (group) => count(group.offsets) };
  return new Table("Groups", [
    { title: "Group", head: true, fixed: true, cell: (group) => h("a", { href: pageHref("groups", group.group) }, group.group) },
    { title: "State", cell: groupState },
    { title: "Members", number: true, kind: "minor", cell: (group) => count(group.members) },
    ...(isForTopic ? [] : [offsets]),
    { title: isForTopic ? "Lag in this topic, at most" : "Lag, at most", number: true, cell: (group) => count(group.lag) },
  ], (group) => group.group, unlessHidden("groups", empty));
}

/** A group that is far behind and has no members does not catch up. */
export function groupState(group) {
  return flagIf(group.phase === "empty" && group.lag >= LARGE_LAG, phase(group.phase));
}

function phase(name) {
  return name === "empty" ? "no members" : name;
}

export async function group({ main, name, signal }) {
  const summary = h("div");
  const members = new Table("Members", memberColumns(), (member) => member.member, "The group has no members.");
  const offsets = new Table("Offsets and lag", offsetColumns(), (row) => `${row.topic_id} ${row.partition}`, "The group has no offsets yet.");
  const more = h("p");
  const lagChart = new Chart("Lag, at most", count);
  const actions = h("p", { class: "buttons" }, resetButton(name));
  const content = [summary, charts(lagChart), h("h2", null, "Members"), members.element, h("h2", null, "Offsets and lag"), offsets.element, more, actions];
  await keepCurrent({ main, signal }, content, async () => {
    const [group, all] = await Promise.all([get(["groups", name], null, signal), allOffsets(name, signal)]);
    const isPartial = all.isTruncated || hasHiddenOffsets(group, all.offsets);
    const shown = definitions([
      [isPartial ? "Lag in the shown partitions, at most" : "Lag, at most", h("strong", { id: "lag" }, count(all.lag)), "Records after the committed offsets, including compacted and erased ones"],
      ["State", groupState({ ...group, lag: all.lag })],
      ["Members", count(group.members.length)],
      ["Assignor", group.protocol ? (group.classic_assignor ?? "–") : group.assignor],
      ["Epoch", count(group.epoch)],
      ["Last active", moment(group.last_active)],
    ]);
    summary.replaceChildren(shown);
    members.update(group.members);
    offsets.update(all.offsets);
    const omission = all.isTruncated ? `Only the first ${count(all.offsets.length)} partitions are shown.` : "The group also has offsets in topics that this token may not describe.";
    more.textContent = isPartial ? omission : "";
    offsets.placeholder.hidden ||= isPartial;
    lagChart.add(all.lag);
  });
}

/** The server omits the offsets in topics that the token may not describe, and their lag. */
export function hasHiddenOffsets(group, rows) {
  return rows.filter((row) => row.offset !== null).length < group.offsets;
}

async function allOffsets(name, signal) {
  const offsets = [];
  let lag = 0;
  let after = null;
  for (let page = 0; page < OFFSET_PAGES_MAX; page += 1) {
    const response = await get(["groups", name, "offsets"], { after }, signal);
    offsets.push(...response.offsets);
    lag += response.lag;
    after = response.next_after ?? null;
    if (after === null) return { offsets, lag, isTruncated: false };
  }
  return { offsets, lag, isTruncated: true };
}

function memberColumns() {
  const partitions = (topics) => topics.map(({ topic, partitions }) => `${topic}: ${ranges(partitions)}`).join("; ") || "–";
  return [
    { title: "Member", head: true, mono: true, cell: (member) => member.member },
    { title: "Client", cell: (member) => member.client || "–" },
    { title: "Assigned", cell: (member) => partitions(member.assignment) },
    { title: "Releasing", cell: (member) => partitions(member.releasing) },
    { title: "Awaiting", cell: (member) => partitions(member.awaiting) },
    { title: "Epoch", number: true, cell: (member) => count(member.epoch) },
  ];
}

function offsetColumns() {
  return [
    { title: "Topic", head: true, fixed: true, cell: (row) => h("a", { href: pageHref("topics", row.topic) }, row.topic) },
    { title: "Partition", number: true, cell: (row) => count(row.partition) },
    { title: "Committed offset", number: true, kind: "minor", cell: (row) => (row.offset === null ? "none" : count(row.offset)) },
    { title: "End offset", number: true, kind: "minor", cell: (row) => count(row.high_watermark) },
    { title: "Lag, at most", number: true, cell: (row) => count(row.lag) },
    { title: "Member", mono: true, cell: (row) => row.owner ?? "–" },
    { title: "Committed", cell: (row) => moment(row.committed), sort: (row) => row.committed ?? 0 },
  ];
}
