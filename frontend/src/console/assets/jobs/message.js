// The page of one job, and the links to it from its record.

import { get } from "../api.js";
import { h } from "../dom.js";
import { actionsOf, jobButton } from "./actions.js";
import { details } from "./details.js";
import { decodeJobs, readJob } from "./job.js";
import { QueueHead, jobHref } from "./sections.js";

/**
 * @param {import("../views/refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function jobPage(page) {
  const { main, name, query, signal } = page;
  const id = query.get("id");
  const content = h("div", null);
  const head = new QueueHead(page, null);
  head.keepCurrent();
  main.append(content);
  if (!id) return content.append(h("p", { class: "empty" }, "Search for a job above."));

  await head.snapshot(async () => {
    const job = await readJob(name, id, signal);
    await decodeJobs([job], signal);
    content.replaceChildren(h("h2", null, "Job"), ...details(job, actionsOf(job).map((action) => jobButton(action, () => [job]))));
  });
}

/**
 * An element that gets a link for each queue in which a record is a job. It stays empty after a failure.
 * @param {string} topic
 * @param {{ partition: number, offset: number }} record
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function jobLinks(topic, { partition, offset }, signal) {
  const element = h("div", { class: "pages" });
  const fill = async () => {
    const [{ topic_id }, list] = await Promise.all([get(["topics", topic], null, signal), get(["queues"], null, signal)]);
    /** @type {import("./counts.js").Queue[]} */
    const queues = list.queues;
    const readers = queues.filter(({ topics, config }) => topics.includes(topic) || config["dead.letter.topic"] === topic);
    const links = readers.map(({ name }) => h("a", { href: jobHref(name, `${topic_id}-${partition}-${offset}`) }, `Show its job in ${name}`));
    element.append(...links);
  };
  fill().catch(() => {});
  return element;
}
