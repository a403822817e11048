// Shows JSON as a tree. Branches are built when they are opened.

import { h } from "../dom.js";
import { count, counted } from "../format.js";

/** @typedef {import("./json.js").Json} Json */

const OPEN_LEVELS = 2;
/** The children that are added at a time. Larger branches start closed. */
const STEP = 100;

/**
 * @param {import("./json.js").Container} json
 * @returns {HTMLElement}
 */
export function tree(json) {
  return h("div", { class: "tree", role: "group", "aria-label": "JSON", tabindex: "0" }, children(json, 1));
}

/**
 * @param {import("./json.js").Container} json
 * @param {number} level
 * @returns {HTMLElement}
 */
function children(json, level) {
  const list = h("ul", null);
  const waiting = [...json.children];
  const addMore = () => {
    list.append(...waiting.splice(0, STEP).map(([name, child]) => h("li", null, branch(name, child, level))));
    if (waiting.length === 0) return;
    const click = () => {
      more.remove();
      addMore();
    };
    const more = h("li", null, h("button", { type: "button", click }, `Show more of ${count(waiting.length)}`));
    list.append(more);
  };
  addMore();
  return list;
}

/**
 * @param {string} name
 * @param {Json} json
 * @param {number} level
 * @returns {(string | HTMLElement)[]}
 */
function branch(name, json, level) {
  const label = h("span", { class: "name" }, name);
  if ("text" in json) {
    return [label, ": ", h("span", { class: `text json-${json.kind}` }, json.kind === "string" ? `"${json.text}"` : json.text)];
  }
  const { size } = json.children;
  const note = h("span", { class: "none" }, json.kind === "array" ? counted(size, "item", "items") : counted(size, "field", "fields"));
  const details = h("details", { open: level < OPEN_LEVELS && size <= STEP }, h("summary", null, label, " ", note));
  details.addEventListener("toggle", () => details.append(children(json, level + 1)), { once: true });
  return [details];
}
