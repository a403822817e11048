// The queues, groups and tables that need attention, and the topics of a restricted token.

import { get } from "../api.js";
import { h, pageHref } from "../dom.js";
import { count, counted } from "../format.js";
import { groupState, hasHiddenOffsets } from "../groups.js";
import { isStalled, withoutRedriveQueues } from "../jobs/counts.js";
import { flag } from "../values/words.js";
import { QUEUE_COLUMNS } from "../views/queues.js";
import { TABLE_COLUMNS, isInDoubt } from "../views/tables.js";
import { panel } from "./panel.js";

/** The list of groups has no lag for a token that may not describe all topics. Each lag then needs a request. */
const LAG_REQUESTS_MAX = 3;

/** @typedef {{ group: string, phase: string, members: number, lag?: number }} Group */
/** @typedef {import("../jobs/counts.js").Queue} Queue */

/** @type {(number: number, verbs: [string, string], otherwise: string) => HTMLElement | string} */
const finding = (number, [one, many], otherwise) => (number > 0 ? flag(counted(number, one, many)) : otherwise);

/** @type {(queue: Queue) => boolean} */
const needsAttention = (queue) => isStalled(queue) || queue.counts.dead > 0;

/** @type {(queue: Queue) => number} */
const urgency = (queue) => 2 * Number(isStalled(queue)) + Number(queue.counts.dead > 0);

/** @type {(a: Queue, b: Queue) => number} */
const byUrgency = (a, b) => urgency(b) - urgency(a) || b.counts.dead - a.counts.dead || b.counts.waiting - a.counts.waiting;

/** @type {(signal: AbortSignal) => HTMLElement} */
export const queuePanel = (signal) =>
  panel({
    list: "queues",
    title: "Queues",
    columns: QUEUE_COLUMNS,
    name: (queue) => queue.name,
    empty: "There are no queues.",
    pagesMax: 2,
    rank: (queues) => withoutRedriveQueues(queues, new Set()).sort(byUrgency),
    summary: (queues) => finding(queues.filter(needsAttention).length, ["needs attention", "need attention"], "No stalled or dead jobs"),
  }, signal);

/** @type {import("../views/refresh.js").Columns<Group>} */
const GROUP_COLUMNS = [
  { title: "Group", head: true, fixed: true, cell: ({ group }) => h("a", { href: pageHref("groups", group) }, group) },
  { title: "State", cell: groupState },
  { title: "Lag, at most", number: true, cell: ({ lag }) => count(lag) },
];

/** @type {(signal: AbortSignal) => HTMLElement} */
export const groupPanel = (signal) =>
  panel({
    list: "groups",
    title: "Groups with the most lag",
    columns: GROUP_COLUMNS,
    name: ({ group }) => group,
    empty: "There are no groups.",
    pagesMax: 3,
    rank: async (groups) => {
      for (const group of groups.filter(({ lag }) => typeof lag !== "number").slice(0, LAG_REQUESTS_MAX)) {
        const offsets = await get(["groups", group.group, "offsets"], null, signal).catch(() => null);
        if (offsets && !offsets.next_after && !hasHiddenOffsets(group, offsets.offsets)) group.lag = offsets.lag;
      }
      return groups.sort((a, b) => (b.lag ?? -1) - (a.lag ?? -1));
    },
    summary: (groups) => (groups.every(({ lag }) => typeof lag === "number") ? "" : "Open a group to see an unknown lag"),
  }, signal);

/** @type {(signal: AbortSignal) => HTMLElement} */
export const tablePanel = (signal) =>
  panel({
    list: "tables",
    title: "Tables",
    columns: TABLE_COLUMNS.filter(({ title }) => !["Mode", "Backlog", "Idle for"].includes(title)),
    name: ({ topic }) => topic,
    empty: "No topic has a table.",
    pagesMax: 2,
    rank: (tables) => tables.sort((a, b) => Number(isInDoubt(b)) - Number(isInDoubt(a)) || b.backlog_ms - a.backlog_ms),
    summary: (tables) => finding(tables.filter(isInDoubt).length, ["is not complete", "are not complete"], "None uncertain or stopped"),
  }, signal);

/** @type {import("../views/refresh.js").Columns<{ name: string, partitions: number }>} */
const TOPIC_COLUMNS = [
  { title: "Topic", head: true, fixed: true, cell: ({ name }) => h("a", { href: pageHref("topics", name) }, name) },
  { title: "Partitions", number: true, cell: ({ partitions }) => count(partitions) },
];

/** @type {(signal: AbortSignal) => HTMLElement} */
export const topicPanel = (signal) =>
  panel({
    list: "topics",
    title: "Your topics",
    columns: TOPIC_COLUMNS,
    name: ({ name }) => name,
    empty: "There are no topics.",
    pagesMax: 1,
    rank: (topics) => topics,
    summary: (topics) => counted(topics.length, "topic", "topics"),
  }, signal);
