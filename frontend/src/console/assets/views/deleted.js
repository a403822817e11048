// Deletes topics, lists the deleted ones, and brings them back.

import { actionButton, ask } from "../actions/action.js";
import { get, path } from "../api.js";
import { Table, field, h, pageHref } from "../dom.js";
import { bytes, count, duration, time } from "../format.js";
import { fullMoment, moment } from "../values/words.js";
import { rowButton } from "./dialogs.js";
import { LIMITS, textInput } from "./inputs.js";
import { keepCurrent, nextPage } from "./refresh.js";
import { dryRun, removal } from "./removal.js";
import { unlessHidden } from "./visibility.js";

const PAGE_SIZE = 200;

/** @typedef {{ name: string, topic_id: string }} Topic */
/** @typedef {Topic & { partitions: number, bytes: number, deleted: number, expires: number }} Deleted */

/** @type {import("./refresh.js").Columns<Deleted>} */
const COLUMNS = [
  { title: "Topic", head: true, cell: (topic) => topic.name },
  { title: "Partitions", number: true, kind: "minor", cell: (topic) => count(topic.partitions) },
  { title: "Size", number: true, kind: "minor", cell: (topic) => bytes(topic.bytes) },
  { title: "Deleted", kind: "minor", cell: (topic) => moment(topic.deleted), sort: (topic) => topic.deleted },
  { title: "Expires", cell: (topic) => fullMoment(topic.expires), sort: (topic) => topic.expires },
  { title: "Undelete", untitled: true, fixed: true, cell: (topic) => rowButton("Undelete…", `Undelete ${topic.name}`, () => askToUndelete(topic)) },
];

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function deletedTopics(page) {
  const table = new Table("Deleted topics", COLUMNS, (/** @type {Deleted} */ topic) => topic.topic_id, unlessHidden("topics", "No topic can be undeleted."));
  const introduction = h("p", null, "Until it expires, a deleted topic comes back with its records, its table and the offsets of its groups.");
  const pages = h("p", { class: "pages" });
  await keepCurrent(page, [introduction, table.element, pages], async () => {
    const list = await get(["deleted-topics"], { after: page.query.get("after"), limit: PAGE_SIZE }, page.signal);
    table.update(list.topics);
    pages.replaceChildren(...nextPage("deleted-topics", list.next_after));
  });
}

/**
 * @param {Topic} topic its id spares a newer topic with the same name
 * @param {AbortSignal} signal
 */
export function askToDelete(topic, signal) {
  const { name, topic_id } = topic;
  const request = { method: "DELETE", parts: ["topics", name], headers: { "carnax-topic-id": topic_id } };
  const input = textInput(LIMITS.name, { required: true });
  const period = h("p", { id: "undelete-period" }, h("span", { "data-pending": true }, "Reading how long it can be undeleted…"));
  undeletePeriod(signal).then((text) => (period.textContent = text));

  ask({
    title: "Delete the topic?",
    content: [
      h("p", null, "All records of ", h("strong", { class: "name" }, name), ", its table, and the offsets that groups have committed for it are deleted."),
      removal(dryRun(request)),
      period,
      field("Name of the topic", input, "Type the name to confirm."),
    ],
    button: "Delete the topic and its records",
    run: async (send) => {
      if (input.value.trim() !== name) throw new Error(`wrong name: type ${name} to delete this topic`);
      await send(request.method, path(request.parts, null), { headers: request.headers });
      return { ...(await deletionReport(topic)), goTo: pageHref("topics") };
    },
  });
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<string>}
 */
async function undeletePeriod(signal) {
  try {
    const millis = Number((await get(["cluster", "settings"], null, signal)).settings["topic.undelete.ms"]);
    return millis > 0 ? `You can undelete it for ${duration(millis, Infinity)}.` : "This cannot be undone: topic.undelete.ms is 0 in this cluster.";
  } catch (error) {
    return `It is unknown whether you can undelete it, because topic.undelete.ms cannot be read: ${/** @type {Error} */ (error).message}`;
  }
}

/**
 * @param {Topic} topic
 * @returns {Promise<import("../actions/result.js").Report>}
 */
async function deletionReport(topic) {
  const text = `The topic ${topic.name} was deleted.`;
  /** @type {{ topics: Deleted[], next_after?: string } | null} */
  const list = await get(["deleted-topics"], { name: topic.name }, undefined).catch(() => null);
  const kept = list?.topics.find(({ topic_id }) => topic_id === topic.topic_id);
  if (list && !list.next_after && !kept) return { text: `${text} It cannot be undeleted.` };

  const undo = actionButton("Undo", (send) => undelete(send, topic, topic.name).catch((error) => {
    // Kafka producers usually create the topic again at once.
    if (error.status !== 409) throw error;
    askToUndelete(topic, "Another topic has this name now.");
  }));
  return { text: kept ? `${text} You can undelete it until ${time(kept.expires)}.` : text, more: [undo] };
}

/**
 * @param {Topic} topic
 * @param {string} [obstacle]
 */
function askToUndelete(topic, obstacle) {
  const name = textInput(LIMITS.name, { required: true, value: topic.name });
  ask({
    title: `Undelete ${topic.name}?`,
    content: [obstacle ? h("p", { class: "notice" }, obstacle) : null, field("Name after the undeletion", name, "Choose another one if the name is taken.")],
    button: "Undelete the topic",
    isHarmless: true,
    run: (send) => undelete(send, topic, name.value.trim()),
  });
}

/**
 * @param {import("../actions/action.js").Send} send
 * @param {Topic} topic
 * @param {string} name
 * @returns {Promise<import("../actions/action.js").Result>}
 */
async function undelete(send, topic, name) {
  const { body } = await send("POST", path(["deleted-topics", topic.name, topic.topic_id, "undelete"], null), { body: { name } });
  return { text: `The topic ${body.name} is back.`, goTo: pageHref("topics", body.name) };
}
