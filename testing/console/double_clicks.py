"""Follows the console's links, presses every button twice, and expects at most one change at the server.

The test has no list of pages or buttons. A button that sends a change is tried with a slow server, which answers after the second press, and
with a fast one, whose answer has rearranged the page before it. The events carry their own times, so a busy machine does not lengthen a pause.
"""

import dataclasses
import random
import time
import urllib.parse
from typing import Any

from harness.servers import Server
from page import Page
from stock import Stock

SEED = 1
PAUSE_SECONDS = (0.05, 0.3)
DIALOGS_MAX = 3
# What the search must find at least, so that it cannot pass by finding nothing.
KNOWN_CHANGES = {
    *(f"POST queues/{action}" for action in ["cancel", "declare", "discard", "pause", "purge", "redrive", "reschedule", "reset"]),
    *(f"DELETE {name}" for name in ["disabled-principals", "tables", "tokens", "topics", "users"]),
    *(f"POST {name}" for name in ["acls", "deleted-topics/undelete", "groups/offsets", "subjects/versions", "tables/rebuild", "tokens"]),
    *["PATCH topics", "PATCH users", "POST topics/records", "POST transactions/abort", "PUT disabled-principals", "PUT topics"],
}
# Records the changes on their way to the server, and holds them while it is slow.
WATCH = """
    const send = window.fetch;
    window.watch = { changes: [], running: 0, gate: null };
    window.fetch = async (target, options) => {
        const isQuestion = /^dry-run|^registry.(compatibility|subjects.[^/]+$)/.test(target) || /"dry_run":true/.test(options.body);
        if ((options.method ?? "GET") !== "GET" && !isQuestion) {
            watch.changes.push([options.method, target]);
            await watch.gate?.promise;
        }
        if (options.headers.accept === "text/event-stream") return send(target, options);
        watch.running += 1;
        try {
            const response = await send(target, options);
            // The page continues in the same task, so it is never idle between two requests.
            const text = await response.text();
            return Object.assign(response, { text: async () => text, json: async () => JSON.parse(text) });
        } finally {
            watch.running -= 1;
        }
    };
    HTMLAnchorElement.prototype.click = () => {};
"""
IS_IDLE = """
    const isIdle = () => watch.running === 0 && (watch.gate || !document.querySelector("[aria-busy]") || document.querySelector(".secret"));
    const later = () => new Promise((resolve) => setTimeout(resolve, 15));
    return later().then(async () => isIdle() && (await later(), isIdle()));
"""
# Unfolds and fills in what is shown, and names the buttons. Those of all rows have the same name.
PREPARE = """
    const scope = [...document.querySelectorAll("dialog[open]")].at(-1) ?? document.querySelector("main");
    for (const details of scope.querySelectorAll("details.card")) details.open = true;
    for (const input of scope.querySelectorAll("input:not([type=checkbox]), textarea")) {
        const form = input.closest("details")?.firstChild.textContent;
        const label = input.labels[0]?.textContent;
        const value = arguments[0][`${form}: ${label}`] ?? arguments[0][input.type] ?? arguments[0][label];
        if (value !== undefined && !input.readOnly && !input.closest("[role=search]")) input.value = value;
    }
    scope.querySelector("tbody [type=checkbox]:not(:checked)")?.click();
    scope.querySelector("fieldset [type=checkbox]:not(:checked)")?.click();
    const name = (it) => (it.closest("tbody") ? `row ${it.matches(".link, .value") ? it.className : it.textContent}` : it.textContent);
    // The test needs the administrator's token.
    const isOffered = (it) => it.checkVisibility() && it.closest("tr")?.firstChild.textContent !== "ops";
    const buttons = [...scope.querySelectorAll("button:not(.sort, .outcome > button)")].filter(isOffered);
    // The middle row has neighbours, which can move into its place from both sides.
    const groups = Map.groupBy(buttons, (it) => name(it).replace(/\\d+ /, "") + (scope.open ? " in dialog" : ""));
    window.buttons = new Map([...groups].map(([label, all]) => [label, all[Math.floor(all.length / 2)]]));
    return [...groups.keys()];
"""
AIM = """
    const button = buttons.get(arguments[0]);
    if (!button?.isConnected) return null;
    button.scrollIntoView({ block: "center", inline: "center" });
    button.focus();
    const { x, y, width, height } = button.getBoundingClientRect();
    return { x: x + width / 2, y: y + height / 2 };
"""
LINKS = "return [...document.querySelectorAll('a[href^=\"#/\"]')].map((it) => it.hash.slice(2))"


@dataclasses.dataclass(frozen=True)
class Target:
    address: str
    # The buttons that lead to the last one.
    buttons: tuple[str, ...]


def run(server: Server, page: Page) -> None:
    search = Search(Stock(server), page)
    search.visit_all()
    assert not search.faults, "\n".join([f"seed {SEED}", *search.faults])
    assert search.changes >= KNOWN_CHANGES, f"no button has sent {KNOWN_CHANGES - search.changes}"


def kind_of_page(address: str) -> str:
    """The address without names. Each state of jobs has other buttons."""
    url = urllib.parse.urlsplit(address)
    return "/".join(url.path.split("/")[::2] + ["*"] * url.path.count("/") + urllib.parse.parse_qs(url.query).get("state", []))


def kind_of_change(method: str, target: str) -> str:
    parts = urllib.parse.urlsplit(target).path.split("/")
    return f"{method} {'/'.join([parts[1], *parts[3:][-1:]])}"


class Search:
    def __init__(self, stock: Stock, page: Page) -> None:
        self.stock = stock
        self.page = page
        self.random = random.Random(SEED)
        self.changes: set[str] = set()
        self.faults: list[str] = []
        self.tried: set[tuple[str, ...]] = set()

    def visit_all(self) -> None:
        self.stock.refill()
        self.page.run(WATCH)

        addresses = [""]
        for address in addresses:
            buttons = self.reach(address, ())
            for link in self.page.run(LINKS):
                if self.stock.is_own(link) and kind_of_page(link) not in map(kind_of_page, addresses):
                    addresses.append(link)
            for button in buttons:
                self.explore(Target(address, (button,)))

    def explore(self, target: Target) -> None:
        # Several pages have the same bars and dialogs.
        key = (target.address.partition("/")[0], *target.buttons[-2:])
        if key in self.tried:
            return
        self.tried.add(key)

        before = self.reach(target.address, target.buttons[:-1])
        if self.press_twice(target, is_slow=True):
            self.stock.refill()
            self.reach(target.address, target.buttons[:-1])
            self.press_twice(target, is_slow=False)
            self.stock.refill()
        elif self.page.texts("dialog[open] h2") and len(target.buttons) < DIALOGS_MAX:
            for button in self.page.run(PREPARE, self.stock.inputs()):
                if button not in before:
                    self.explore(Target(target.address, (*target.buttons, button)))

    def reach(self, address: str, buttons: tuple[str, ...]) -> list[str]:
        """Opens a page, presses these buttons once, and returns the buttons that are shown then."""
        self.page.open(address)
        for button in buttons:
            self.prepare()
            self.page.run("buttons.get(arguments[0]).click()", button)
        return self.prepare()

    def prepare(self) -> list[str]:
        self.wait_until_idle()
        self.page.check_limits()
        return list(self.page.run(PREPARE, self.stock.inputs()))

    def press_twice(self, target: Target, is_slow: bool) -> bool:
        """Returns whether the button has sent a change."""
        place = self.page.run(AIM, target.buttons[-1])
        if not place:
            return False
        self.page.run("watch.changes = []; watch.gate = arguments[0] ? Promise.withResolvers() : null", is_slow)
        # Rows move under a pointer, but not under the focus.
        devices = ["mouse", "finger"] if target.buttons[-1].startswith("row") else ["mouse", "finger", "keyboard"]
        device = "mouse" if is_slow else self.random.choice(devices)
        pause = self.random.uniform(*PAUSE_SECONDS)

        # Another key separates this gesture from the previous one.
        self.page.devtools("Input.dispatchKeyEvent", type="rawKeyDown", key="Shift")
        start = time.time()
        self.press(device, place, start, 1)
        self.wait_until_idle()
        first = self.page.run("return watch.changes")
        self.press(device, place, start + pause, 2)
        self.wait_until_idle()
        if is_slow and first:
            # An impatient user clicks again.
            self.press("mouse", place, start + 1, 1)
        self.page.run("watch.gate?.resolve(); watch.gate = null")
        self.wait_until_idle()

        changes = self.page.run("return watch.changes")
        self.changes.update(kind_of_change(*change) for change in changes)
        problems = self.page.texts(".problem") if changes else []
        if len(changes) > min(1, len(first)) or problems:
            self.faults.append(f"{target}, {device}, pause {pause:.2f} s, slow: {is_slow}: {changes} {problems}")
        return bool(first)

    def press(self, device: str, place: dict[str, Any], at: float, number: int) -> None:
        if device == "keyboard":
            for kind, text in [("keyDown", "\r"), ("keyUp", "")]:
                self.page.devtools("Input.dispatchKeyEvent", type=kind, key="Enter", windowsVirtualKeyCode=13, text=text, timestamp=at)
            return

        # Not every browser counts the taps of a finger.
        count = number if device == "mouse" else 1
        for kind in ["mousePressed", "mouseReleased"]:
            self.page.devtools("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, timestamp=at, **place)

    def wait_until_idle(self) -> None:
        self.page.wait_for("the end of all requests", lambda: self.page.run(IS_IDLE))
