// Usage of the cluster and its estimated cost.

import { get } from "./api.js";
import { Table, definitions, h, pageHref } from "./dom.js";
import { bytes, count, money, time } from "./format.js";
import { keepCurrent } from "./views/refresh.js";

const REFRESH_INTERVAL = 10_000;

export async function usage({ main, signal }) {
  const shown = h("div");
  const topics = new Table("Topics", columns("Topic", (row) => h("a", { href: pageHref("topics", row.topic) }, row.topic)), (row) => row.topic);
  const tokens = new Table("Tokens", columns("Token", (row) => row.token), (row) => row.token);
  await keepCurrent({ main, signal }, [shown, h("h2", null, "Topics"), topics.element, h("h2", null, "Tokens"), tokens.element], async () => {
    const response = await get(["usage"], null, signal);
    const small = await get(["usage", "small-appends"], null, signal);
    const smallCosts = new Map(small.topics.map((row) => [row.topic, row.cost]));
    shown.replaceChildren(totals(response, small.total));
    topics.update((response.topics ?? []).map((row) => ({ ...row, small: smallCosts.get(row.topic) })));
    tokens.update(response.tokens ?? []);
  }, REFRESH_INTERVAL);
}

function totals({ month, log_time: until, traffic = {}, object_store_requests: sent = {}, stored_bytes: stored, dead_bytes: dead, cost = {} }, small) {
  const { requests_dollars: requests, storage_dollars_per_month: storage } = cost;
  const total = (requests ?? 0) + (storage ?? 0) + small.dollars;
  return h(
    "div",
    null,
    h("p", null, `Usage in ${month ?? "this month"}, reported until ${time(until)}. Costs are estimates based on the configured prices.`),
    definitions([
      ["Requests this month", money(requests)],
      ["Storage per month", money(storage)],
      ...(small.bytes ? [["Small appends this month", `${money(small.dollars)}; batches of 1 MiB would save ${money(small.saving_dollars)}`]] : []),
      ["Total", h("strong", null, money(total))],
      ["Stored", bytes(stored)],
      ["To be deleted", bytes(dead)],
      ["Records in", count(traffic.records_in)],
      ["Bytes in", bytes(traffic.bytes_in)],
      ["Records out", count(traffic.records_out)],
      ["Bytes out", bytes(traffic.bytes_out)],
      ...Object.entries(sent).map(([kind, number]) => [`${kind.toUpperCase()} requests`, count(number)]),
    ]),
  );
}

/** The cost of a topic per month, or of the object store requests of a token. */
function cost({ cost: topicCost, requests_dollars: requests, small }) {
  return topicCost ? topicCost.requests_dollars + topicCost.storage_dollars_per_month + (small?.dollars ?? 0) : requests;
}

function columns(title, cell) {
  return [
    { title, head: true, fixed: true, cell: (row) => asNode(cell(row)) },
    { title: "Records in", number: true, cell: (row) => count(row.traffic?.records_in) },
    { title: "Bytes in", number: true, cell: (row) => bytes(row.traffic?.bytes_in) },
    { title: "Records out", number: true, cell: (row) => count(row.traffic?.records_out) },
    { title: "Bytes out", number: true, cell: (row) => bytes(row.traffic?.bytes_out) },
    { title: "Stored", number: true, cell: (row) => bytes(row.stored_bytes) },
    { title: "Cost", number: true, cell: (row) => money(cost(row)) },
  ];
}

function asNode(content) {
  return content instanceof Node ? content : h("span", null, content);
}
