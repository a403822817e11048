// What an empty cluster shows instead of empty lists.

import { token } from "../api.js";
import { h } from "../dom.js";
import { copyText } from "../record.js";

/** @returns {HTMLElement} hidden at first */
export function firstRecord() {
  const topic = new URL("v1/topics/greetings", location.href).href.replaceAll("'", "%27");
  const curl = token() ? 'curl -H "Authorization: Bearer $CARNAX_TOKEN"' : "curl";
  const text = `${curl} -X PUT '${topic}'\n${curl} '${topic}/records' \\\n  --json '{"records":[{"value":"hello"}]}'`;
  const commands = h("pre", { tabindex: "0", role: "group", "aria-label": "Commands" }, text);
  const copy = h("button", { type: "button", click: () => copyText(text, commands) }, "Copy the commands");
  return h(
    "section",
    { class: "card start", hidden: true },
    h("h2", null, "Write your first record"),
    h("p", null, "This cluster has no topics yet. These commands create one, and append a record to it:"),
    commands,
    h("p", { class: "bar" }, copy, h("span", null, "or ", h("a", { href: "#/topics" }, "create a topic here"), ", and then produce a record on its page.")),
  );
}
