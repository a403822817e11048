// Everything about one job, for its dialog and its page.

import { definitions, h, pageHref } from "../dom.js";
import { count } from "../format.js";
import { copyText, headerList, part, preview } from "../record.js";
import { capitalized, flagIf, fullMoment, spaced } from "../values/words.js";
import { MEANINGS } from "./actions.js";
import { REASONS } from "./columns.js";
import { isRetry, stateOf } from "./job.js";
import { jobHref } from "./sections.js";

/** @typedef {import("./job.js").Job} Job */

/**
 * @param {Job} job
 * @param {HTMLElement[]} buttons
 * @returns {HTMLElement[]}
 */
export function details(job, buttons) {
  const { topic, error, omitted } = job;
  const id = h("a", { class: "mono", href: jobHref(job.queue, job.id) }, job.id);
  const copy = h("button", { type: "button", click: () => copyText(job.id, id) }, "Copy the id");
  const absence = omitted ? `The content is missing: ${spaced(omitted)}.` : "The record no longer exists.";
  return [
    h("p", { class: "job" }, id, " ", copy),
    h("div", { class: "bar" }, h("p", { class: "state" }, meaning(job)), buttons),
    definitions(facts(job)),
    ...(error ? [h("h3", null, "Error"), h("pre", { tabindex: "0", role: "group", "aria-label": "Error" }, error)] : []),
    ...(topic && !omitted ? part("Value", job.value, null) : [h("p", { class: "empty" }, absence)]),
    ...(job.headers.length > 0 ? [h("h3", null, "Headers"), headerList(job.headers)] : []),
  ];
}

/**
 * @param {Job} job
 * @returns {string | undefined}
 */
function meaning(job) {
  const reason = stateOf(job) === "dead" && REASONS[job.reason ?? ""];
  if (reason) return `${capitalized(reason)}. It is not delivered again unless you redrive it.`;
  return job.state === "waiting" && isRetry(job) ? "An earlier attempt has not finished it. It is waiting for the next one." : MEANINGS[stateOf(job)];
}

/**
 * @param {Job} job
 * @returns {unknown[]}
 */
function facts(job) {
  const { topic, partition, offset, deliveries, due_at, failed_at, timestamp } = job;
  const state = stateOf(job);
  const record = `${pageHref("topics", topic ?? "", "records")}?${new URLSearchParams({ from: "offset", partition: `${partition}`, offset: `${offset}` })}`;
  return [
    ["State", flagIf(state === "dead", spaced(state))],
    topic && ["Key", preview(job.key)],
    deliveries !== undefined && ["Attempts", count(deliveries)],
    topic && ["Record", h("a", { href: record }, `${topic}, partition ${partition}, offset ${count(offset)}`)],
    timestamp && ["Written", fullMoment(timestamp)],
    due_at && [state === "leased" ? "Lease ends" : "Due", fullMoment(due_at)],
    failed_at && [state === "dead" ? "Died" : "Failed", fullMoment(failed_at)],
  ].filter(Boolean);
}
