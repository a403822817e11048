// The subjects of the schema registry, and their versions.

import { read } from "../api.js";
import { Table, definitions, field, h, options, pageHref } from "../dom.js";
import { encode, part } from "../record.js";
import { nameFilter } from "./inputs.js";
import { snapshot } from "./refresh.js";
import { TYPES, changes, registerForm, versionHref } from "./register.js";
import { unlessHidden } from "./visibility.js";

const PAGE_SIZE = 25;

/**
 * @typedef {import("./register.js").Reference} Reference
 * @typedef {import("./register.js").Version} Version
 */

/** @type {(version: Version) => string} */
const typeOf = (version) => TYPES[version.schemaType ?? "AVRO"];

/** @type {import("./refresh.js").Columns<Version>} */
const SUBJECT_COLUMNS = [
  { title: "Subject", head: true, cell: (row) => h("a", { href: pageHref("schemas", row.subject) }, row.subject) },
  { title: "Type", cell: typeOf },
  { title: "Version", number: true, cell: ({ version }) => String(version) },
  { title: "Id", number: true, cell: ({ id }) => String(id) },
];

/** @type {import("./refresh.js").Columns<Reference>} */
const REFERENCE_COLUMNS = [
  { title: "Name", head: true, cell: ({ name }) => name },
  { title: "Subject", cell: (row) => h("a", { href: versionHref(row.subject, row.version) }, `${row.subject}, version ${row.version}`) },
];

/**
 * @param {string[]} parts
 * @param {AbortSignal} signal
 * @param {string} [search]
 */
function registry(parts, signal, search = "") {
  return read("GET", `registry/${parts.map(encodeURIComponent).join("/")}${search}`, { signal });
}

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function subjects({ main, query, signal }) {
  const contains = query.get("contains") ?? "";
  const empty = contains ? "No matching subjects." : "There are no schemas yet. Serializers, the command line and the form below add them.";
  const list = new Table("Subjects", SUBJECT_COLUMNS, (/** @type {Version} */ row) => row.subject, unlessHidden("subjects", empty));
  const pages = h("p", { class: "pages" });

  const age = await snapshot(signal, async () => {
    /** @type {string[]} */
    const all = await registry(["subjects"], signal);
    const matching = all.filter((name) => name > (query.get("after") ?? "") && name.toLowerCase().includes(contains.toLowerCase())).sort();
    const shown = matching.slice(0, PAGE_SIZE);
    list.update(await Promise.all(shown.map((name) => registry(["subjects", name, "versions", "latest"], signal))));
    const href = `#/schemas?${new URLSearchParams({ contains, after: shown[PAGE_SIZE - 1] })}`;
    pages.replaceChildren(matching.length > PAGE_SIZE ? h("a", { href }, "Next page") : "");
  });
  main.append(nameFilter("schemas", contains), age, list.element, pages, registerForm(null, signal));
}

/**
 * @param {import("./refresh.js").Page} page
 * @returns {Promise<void>}
 */
export async function subject(page) {
  const { main, name, query, signal } = page;
  const content = h("div", null);
  /** @type {Version | null} */
  let version = null;

  const age = await snapshot(signal, async () => {
    const found = await registry(["subjects", name, "versions", query.get("version") ?? "latest"], signal);
    content.replaceChildren(...(await versionView(page, found)));
    version = found;
  });
  main.append(age, content, registerForm(version, signal));
}

/**
 * @param {import("./refresh.js").Page} page
 * @param {Version} version
 * @returns {Promise<HTMLElement[]>}
 */
async function versionView({ name, query, signal }, version) {
  const compared = query.get("compare") ?? "";
  /** @type {[number[], { compatibilityLevel: string }, Version | null]} */
  const [numbers, config, before] = await Promise.all([
    registry(["subjects", name, "versions"], signal),
    registry(["config", name], signal, "?defaultToGlobal=true"),
    compared ? registry(["subjects", name, "versions", compared], signal) : null,
  ]);

  const choices = numbers.map((number) => [number, String(number)]);
  const select = h("select", null, options(choices, version.version));
  const other = h("select", null, options([["", "none"], ...choices], Number(compared)));
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = `${versionHref(name, Number(select.value))}&compare=${other.value}`;
  };
  const references = new Table("References", REFERENCE_COLUMNS, (/** @type {Reference} */ row) => row.name);
  references.update(version.references ?? []);

  return [
    h("form", { class: "row", submit }, field("Version", select, null), field("Compare with", other, null), h("button", null, "Show")),
    definitions([["Type", typeOf(version)], ["Id", String(version.id)], ["Compatibility", config.compatibilityLevel]]),
    ...(before ? [h("h2", null, `From version ${before.version} to ${version.version}`), changes(before.schema, version.schema)] : []),
    h("h2", null, `Version ${version.version}`),
    ...part("Schema", encode(version.schema), "Text"),
    ...(version.references ? [h("h2", null, "References"), references.element] : []),
  ];
}
