// The open transactions of Kafka producers, for which readers wait.

import { actionButton, onSubmit } from "../actions/action.js";
import { get, path } from "../api.js";
import { Table, dialog, h, pageHref } from "../dom.js";
import { count, duration, time } from "../format.js";
import { keepCurrent, nextPage } from "./refresh.js";
import { dryRun, removal } from "./removal.js";
import { unlessHidden } from "./visibility.js";

const PAGE_SIZE = 200;

/**
 * @typedef {{ transactional_id: string, number: number, epoch: number, timeout_ms: number, started?: number, open_ms?: number }} Transaction
 * @typedef {{ topic: string, partition: number, first_offset?: number }} Partition
 */

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function transactions(page) {
  /** @type {import("./refresh.js").Columns<Transaction>} */
  const columns = [
    { title: "Transactional id", head: true, cell: (row) => row.transactional_id },
    { title: "Open for", number: true, cell: (row) => duration(row.open_ms) },
    { title: "Timeout", number: true, cell: (row) => duration(row.timeout_ms) },
    { title: "Started", cell: (row) => time(row.started) },
    { title: "Details", fixed: true, cell: (row) => detailsButton(row.transactional_id, page.signal) },
  ];
  const table = new Table("Open transactions", columns, (/** @type {Transaction} */ row) => row.transactional_id, unlessHidden("transactions", "No transaction is open."));
  const pages = h("p", { class: "pages" });
  const introduction = h("p", null, "Readers of a partition wait at the first record of an open transaction, until it commits or aborts.");
  await keepCurrent(page, [introduction, table.element, pages], async () => {
    const list = await get(["transactions"], { open: true, after: page.query.get("after"), limit: PAGE_SIZE }, page.signal);
    table.update(list.transactions);
    pages.replaceChildren(...nextPage("transactions", list.next_after));
  });
}

/**
 * @param {string} id
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
function detailsButton(id, signal) {
  return actionButton("Details", () => showDetails(id, signal), { "aria-label": `Details of ${id}` });
}

/**
 * @param {string} id
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
async function showDetails(id, signal) {
  /** @type {Transaction & { partitions: Partition[], groups: string[] }} */
  const found = await get(["transactions", id], null, signal);
  /** @type {import("./refresh.js").Columns<Partition>} */
  const columns = [
    { title: "Topic", head: true, cell: ({ topic }) => h("a", { href: pageHref("topics", topic) }, topic) },
    { title: "Partition", number: true, cell: ({ partition }) => count(partition) },
    { title: "First offset", number: true, cell: (row) => count(row.first_offset) },
  ];
  const partitions = new Table("Partitions", columns, (/** @type {Partition} */ row) => `${row.topic} ${row.partition}`, "It has no partitions.");
  partitions.update(found.partitions);
  const warning = "An abort discards its records, and its producer has to start again. If Flink has made a checkpoint of it, they are lost.";
  const loss = removal(dryRun({ method: "POST", parts: ["transactions", id, "abort"], body: { number: found.number } }));
  const form = h("form", null, h("p", null, warning), loss, h("button", { class: "danger" }, "Abort the transaction"));
  const groups = h("p", null, found.groups.length > 0 ? `Offsets of the groups: ${found.groups.join(", ")}` : "");
  dialog("Transaction", h("p", { class: "mono name" }, id), partitions.element, groups, form);
  onSubmit(form, async (send) => {
    // The number spares a later transaction of the same id.
    const { body } = await send("POST", path(["transactions", id, "abort"], null), { body: { number: found.number } });
    return body.aborted ? { text: "The transaction is aborted." } : { text: "The transaction had already ended.", isUnexpected: true };
  });
}
