// Shows the page of the current address, and the sign-in form when the server requires a token.

import { acls } from "./access/acls.js";
import { disabled } from "./access/disabled.js";
import { explain } from "./access/explain.js";
import { accessSections, isAboutAccess } from "./access/sections.js";
import { users } from "./access/users.js";
import { ignoreDoublePresses } from "./actions/double-press.js";
import { get, onBackupPending, onUnauthorized, signOut, token } from "./api.js";
import { cluster } from "./cluster.js";
import { announce, dialog, failure, h } from "./dom.js";
import { group, groups } from "./groups.js";
import { jobList } from "./jobs/list.js";
import { jobPage } from "./jobs/message.js";
import { jobSearch } from "./jobs/search.js";
import { showNotices } from "./notices.js";
import { overview } from "./overview/page.js";
import { records } from "./records.js";
import { listen } from "./shortcuts.js";
import { tokens } from "./tokens.js";
import { topic } from "./topic.js";
import { topics } from "./topics.js";
import { usage } from "./usage.js";
import { visibleText } from "./values/text.js";
import { deletedTopics } from "./views/deleted.js";
import { markHealth, markSection } from "./views/menu.js";
import { mirror, mirrors } from "./views/mirrors.js";
import { readName, showName, showTitle } from "./views/name.js";
import { queue, queues } from "./views/queues.js";
import { subject, subjects } from "./views/schemas.js";
import { completeSignIn, signInPage } from "./views/sign-in.js";
import { table, tables } from "./views/tables.js";
import { transactions } from "./views/transactions.js";

const main = document.getElementById("main");
let current = new AbortController();

// Pattern of the address, title, function; `*` matches a name.
const PAGES = [
  [[], "Overview", overview],
  [["topics"], "Topics", topics],
  [["topics", "*"], "Topic", topic],
  [["topics", "*", "records"], "Records of", records],
  [["deleted-topics"], "Deleted topics", deletedTopics],
  [["groups"], "Groups", groups],
  [["groups", "*"], "Group", group],
  [["queues"], "Queues", queues],
  [["queues", "*"], "Queue", queue],
  [["queues", "*", "messages"], "Queue", jobList],
  [["queues", "*", "message"], "Queue", jobPage],
  [["queues", "*", "search"], "Queue", jobSearch],
  [["jobs"], "Find a job", jobSearch],
  [["tables"], "Tables", tables],
  [["tables", "*"], "Table", table],
  [["schemas"], "Schemas", subjects],
  [["schemas", "*"], "Subject", subject],
  [["transactions"], "Open transactions", transactions],
  [["mirrors"], "Mirrors", mirrors],
  [["mirrors", "*"], "Mirror", mirror],
  [["cluster"], "Cluster", cluster],
  [["usage"], "Usage and cost", usage],
  [["tokens"], "Access tokens", tokens],
  [["users"], "Users", users],
  [["acls"], "ACLs", acls],
  [["explain"], "Explain a decision", explain],
  [["disabled"], "Disabled principals", disabled],
];

function parse(hash) {
  const [address, search] = hash.replace(/^#\/?/, "").split("?", 2);
  try {
    return { parts: address.split("/").filter(Boolean).map(decodeURIComponent), query: new URLSearchParams(search ?? "") };
  } catch {
    return { parts: ["?"], query: new URLSearchParams() };
  }
}

function find(parts) {
  const matches = ([pattern]) => pattern.length === parts.length && pattern.every((part, index) => part === "*" || part === parts[index]);
  return PAGES.find(matches);
}

/** Clears the current page and aborts its requests. */
function leave() {
  current.abort(new DOMException("the page was left", "AbortError"));
  current = new AbortController();
  for (const open of document.querySelectorAll("dialog")) open.close();
  main.replaceChildren();
}

async function show({ first } = {}) {
  leave();
  const { signal } = current;
  const { parts, query } = parse(location.hash);
  const found = find(parts);
  const name = parts.length > 1 ? parts[1] : null;
  const title = found ? found[1] : "Page not found";
  const heading = h("h1", { tabindex: "-1" }, title, name && found ? [" ", h("span", { class: "name" }, name)] : null);
  showTitle([title, found ? name : null].filter(Boolean).join(" "));
  readName(signal);
  markSection(isAboutAccess(parts[0]) ? "tokens" : (parts[0] ?? "").replace("deleted-", ""));
  showUser(signal);
  main.append(heading);
  if (!first) {
    window.scrollTo(0, 0);
    heading.focus({ preventScroll: true });
  }
  if (!found) {
    main.append(h("p", null, h("a", { href: "#/" }, "Show the overview")));
    return;
  }
  // These pages keep their notices current.
  if (found[2] !== cluster && found[2] !== overview) showNotices(heading, signal);
  const content = h("div", { class: "content" });
  if (isAboutAccess(parts[0])) main.append(accessSections(parts[0]));
  main.append(content);
  try {
    await found[2]({ main: content, name, query, signal });
  } catch (error) {
    if (!signal.aborted) content.append(failure(error), h("button", { type: "button", click: () => show() }, "Try again"));
  }
}

/** Shows the button that signs out, and the name of a user from an identity provider. */
async function showUser(signal) {
  document.getElementById("sign-out").hidden = !token();
  const user = document.getElementById("user");
  if (!token() || token().startsWith("carnax_")) user.textContent = "";
  else if (user.textContent === "") {
    const identity = await get(["whoami"], null, signal).catch(() => null);
    if (identity) user.textContent = visibleText(`Signed in as ${identity.principal.replace(/^User:/, "")}`);
  }
}

function askForToken(problem) {
  leave();
  signOut();
  showUser();
  markHealth(false);
  showName("");
  showTitle("Sign in");
  const done = () => {
    announce("You are signed in.");
    show();
  };
  signInPage({ main, problem, signal: current.signal, done });
}

onBackupPending(() =>
  dialog("Not in the backup yet", h("p", null, "The change is in effect, but the backup does not have it yet. After a restore, check that it still applies.")),
);
onUnauthorized((problem) => askForToken(token() ? problem : null));
window.addEventListener("hashchange", (event) => {
  if (new URL(event.newURL).hash !== "#main") show();
});
document.getElementById("skip").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
document.getElementById("sign-out").addEventListener("click", () => {
  signOut();
  announce("You are signed out.");
  show();
});
ignoreDoublePresses();
listen(document.getElementById("help"));
completeSignIn().then(() => show({ first: true }), askForToken);
