// Shows what a request would remove, from its dry run.

import { path, read } from "../api.js";
import { h } from "../dom.js";
import { bytes, count, counted } from "../format.js";
import { capitalized, spaced } from "../values/words.js";

/**
 * The nouns of the counts, in the order in which they are shown. Others are shown by their names.
 * @type {Record<string, (number: number) => string>}
 */
const WORDS = {
  waiting_messages: (number) => counted(number, "waiting job", "waiting jobs"),
  scheduled_messages: (number) => counted(number, "scheduled job", "scheduled jobs"),
  leased_messages: (number) => counted(number, "leased job", "leased jobs"),
  leases: (number) => counted(number, "lease", "leases"),
  dead_messages: (number) => counted(number, "dead job", "dead jobs"),
  records: (number) => `up to ${counted(number, "record", "records")}`,
  records_if_keys_repeat: (number) => `up to ${counted(number, "record", "records")}, if their keys repeat`,
  messages_of_queues: (number) => `up to ${counted(number, "unfinished or dead job", "unfinished or dead jobs")}`,
  rows: (number) => counted(number, "row of the table", "rows of the table"),
  rows_if_older: (number) => `up to ${counted(number, "row of the table", "rows of the table")}, if they are older`,
  partitions_with_its_records: (number) => `its records in ${counted(number, "partition", "partitions")}`,
  pending_offsets: (number) => counted(number, "offset that it has not committed", "offsets that it has not committed"),
  bytes: (number) => `${bytes(number)} of data`,
};

/** @typedef {{ method: string, parts: string[], body?: object, headers?: Record<string, string> }} Request */
/** @typedef {{ removes: Record<string, number>, note?: string }} DryRun */

/**
 * No frontend executes a request with this prefix.
 * @type {(request: Request) => Promise<DryRun>}
 */
export const dryRun = ({ method, parts, body, headers }) => read(method, `dry-run/${path(parts, null)}`, { body, headers });

/**
 * An element that gets the counts when they arrive. A failure does not prevent the request, which may be the remedy for it.
 * @param {Promise<DryRun>} counting
 * @returns {HTMLElement}
 */
export function removal(counting) {
  const element = h("div", { class: "removal", role: "status", "data-pending": true }, h("p", null, "Counting what this removes…"));
  counting.then(
    (found) => element.replaceChildren(...describe(found)),
    (error) => element.replaceChildren(h("p", null, h("strong", null, "Cannot count what this removes: "), error.message)),
  ).finally(() => element.removeAttribute("data-pending"));
  return element;
}

/**
 * @param {DryRun} found
 * @returns {HTMLElement[]}
 */
function describe({ removes, note }) {
  const names = [...new Set([...Object.keys(WORDS), ...Object.keys(removes)])].filter((name) => removes[name] > 0);
  const items = names.map((name) => h("li", null, WORDS[name]?.(removes[name]) ?? `${spaced(name)}: ${count(removes[name])}`));
  const title = h("p", null, h("strong", null, items.length > 0 ? "This removes:" : "This removes nothing at present."));
  return [title, items.length > 0 ? h("ul", null, items) : null, note ? h("p", null, `${capitalized(note)}.`) : null].filter(Boolean);
}
