// The records of a topic: live, page by page, or as the result of a search.

import { LAST } from "./cursor.js";
import { announce, checkbox, failure, field, h, options } from "./dom.js";
import { jobLinks } from "./jobs/message.js";
import { List } from "./list.js";
import { browse } from "./pages.js";
import { produceForm } from "./produce.js";
import { matcher } from "./record.js";
import { search } from "./search.js";
import { follow } from "./tail.js";
import { sections } from "./topic.js";
import { exportButtons } from "./values/export.js";
import { Filter } from "./values/filter.js";
import { visibleText } from "./values/text.js";
import { LIMITS, NUMBER_MAX, textInput, timeField, timeInput } from "./views/inputs.js";

const COLUMNS = "carnax-columns";
const STARTS = [
  ["last", `last ${LAST}, live`],
  ["latest", "new, live"],
  ["earliest", "log start"],
  ["offset", "offset"],
  ["time", "time"],
];

export async function records({ main, name, query, signal }) {
  const form = new Form(name, query);
  const list = new List((record) => jobLinks(name, record, signal));
  const bar = h("div", { class: "bar" });
  const problem = h("div");
  const remarks = h("p", { class: "remarks" });
  // A search exports more records than the list shows.
  const view = { name, list, bar, problem, remarks, form, exported: null };
  const tools = listTools(name, list, () => view.exported ?? list.records);
  main.append(sections(name, "records"), produceForm(name, signal), form.element, problem, bar, remarks, tools, list.element);
  let current = new AbortController();
  /** Starts the mode that fits the form. With `page`, shows the page that begins or ends at these offsets. */
  view.start = async (page = null) => {
    current.abort(new DOMException("replaced by another view", "AbortError"));
    current = new AbortController();
    const either = AbortSignal.any([signal, current.signal]);
    problem.replaceChildren();
    remarks.replaceChildren();
    list.clear();
    view.exported = null;
    let criteria;
    try {
      criteria = form.criteria();
    } catch (error) {
      bar.replaceChildren();
      problem.replaceChildren(failure(error));
      return;
    }
    const isLive = criteria.from === "last" || criteria.from === "latest";
    list.text = form.value.value;
    list.isNewestFirst = isLive;
    // Pages have all records, so a filter comes first.
    const mode = !criteria.hasFilter && (page || !isLive) ? browse : isLive ? follow : search;
    try {
      await mode(view, { ...criteria, page }, either);
    } catch (error) {
      if (either.aborted) return;
      if (mode !== follow) bar.replaceChildren();
      problem.replaceChildren(failure(error));
    }
  };
  form.element.addEventListener("submit", (event) => {
    event.preventDefault();
    history.pushState(null, "", form.address());
    announce("Searching.");
    view.start();
  });
  const offsets = query.get("offsets");
  await view.start(offsets ? { starts: offsets.split(",").map(Number) } : null);
}

function listTools(name, list, exported) {
  list.setColumns(localStorage.getItem(COLUMNS) === "yes");
  const change = () => {
    localStorage.setItem(COLUMNS, columns.checked ? "yes" : "no");
    list.setColumns(columns.checked);
  };
  const columns = h("input", { type: "checkbox", checked: list.hasColumns, change });
  const buttons = exportButtons(name, () => ({ records: exported(), fields: list.fieldsWith(exported()) }));
  return h("div", { class: "bar list-tools" }, checkbox("JSON fields as columns", columns), buttons);
}

/** The search form, whose values are also part of the address. */
class Form {
  constructor(name, query) {
    this.name = name;
    const given = query.get("from");
    const from = STARTS.some(([start]) => start === given) ? given : "last";
    const text = (value, placeholder) => textInput(LIMITS.search, { placeholder, value: value ?? "" });
    this.partition = h("input", { type: "number", min: "0", max: "9999", step: "1", placeholder: "all", value: query.get("partition") ?? "" });
    this.from = h("select", { change: () => this.#updateFields() }, options(STARTS, from));
    this.offset = h("input", { type: "number", min: "0", max: NUMBER_MAX, step: "1", value: query.get("offset") ?? "0" });
    this.time = timeInput({ value: query.get("time") ?? "" });
    this.key = text(query.get("key"), "any");
    this.value = text(query.get("value"), "any text");
    this.where = text(query.get("where"), "delay>60, header:source=web");
    this.where.classList.add("wide");
    this.offsetField = field("Offset", this.offset);
    this.timeField = timeField("Time", this.time);
    this.element = h(
      "form",
      { class: "row", role: "search", "aria-label": "Search records", autocomplete: "off" },
      field("From", this.from),
      this.offsetField,
      this.timeField,
      field("Partition", this.partition),
      field("Filter by key", this.key),
      field("Value contains", this.value),
      field("Fields and headers", this.where),
      h("button", { class: "main" }, "Show"),
    );
    this.#updateFields();
  }

  #updateFields() {
    const from = this.from.value;
    this.offsetField.hidden = from !== "offset";
    this.timeField.hidden = from !== "time";
    this.offset.required = from === "offset";
    this.time.required = from === "time";
    this.partition.required = from === "offset";
  }

  /** Selects another start position and shows the records from there. */
  select(from) {
    this.from.value = from;
    this.#updateFields();
    // The button that asks for this is about to be replaced.
    this.element.querySelector("button").focus({ preventScroll: true });
    this.element.requestSubmit();
  }

  criteria() {
    const partition = this.partition.value === "" ? null : Number(this.partition.value);
    const hasFilter = this.key.value !== "" || this.value.value !== "" || this.where.value.trim() !== "";
    const hasKeyAndText = matcher(this.key.value, this.value.value);
    const filter = new Filter(this.where.value);
    // The filter comes first, because its remarks are about all records.
    const matches = (record) => filter.matches(record) && hasKeyAndText(record);
    const remarks = () => visibleText(filter.remarks().join(" "));
    return { from: this.from.value, offset: Number(this.offset.value), time: new Date(this.time.value).getTime(), partition, hasFilter, matches, remarks };
  }

  /** The address of these records; with `offsets`, of the page that starts there. */
  address(offsets = null) {
    const from = this.from.value;
    const query = new URLSearchParams({ from });
    if (from === "offset") query.set("offset", this.offset.value);
    if (from === "time") query.set("time", this.time.value);
    if (this.partition.value !== "") query.set("partition", this.partition.value);
    if (this.key.value !== "") query.set("key", this.key.value);
    if (this.value.value !== "") query.set("value", this.value.value);
    if (this.where.value !== "") query.set("where", this.where.value);
    if (offsets) query.set("offsets", offsets.join(","));
    return `#/topics/${encodeURIComponent(this.name)}/records?${query}`;
  }
}
