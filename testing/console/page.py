"""The console as a user operates it: controls are found by their labels, and get real clicks and keys."""

import base64
import contextlib
import functools
import os
import pathlib
import re
from collections.abc import Callable, Iterator
from typing import Any

from harness.browser import Browser
from harness.waiting import Result, wait_for

Element = dict[str, str]

STEP_SECONDS = 60
LAPTOP, PHONE = (1280, 800), (390, 844)
AXE = pathlib.Path(__file__).parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "ci-tools/axe/node_modules/axe-core/axe.min.js"
TAB, ENTER, SHIFT = "\ue004", "\ue007", "\ue008"
WITH_SHIFT = 8
TABS_MAX = 400
# WebDriver needs a body, and `Browser.call` sends none for an empty one.
NO_PARAMETERS = {"unused": None}
# The visible control with a label, in the open dialog if there is one. Of several, the last is chosen. A closed dialog that is still in
# the page has not delivered its result yet. The count on a tab is not part of its label.
FIND = """
    if (document.querySelector("dialog:not([open])")) return null;
    const text = (it) => (it.querySelector(".badge") ? it.firstChild : it).textContent;
    const label = (it) => (it.getAttribute("aria-label") ?? it.labels?.[0]?.textContent ?? text(it)).trim();
    const controls = ([...document.querySelectorAll("dialog[open]")].at(-1) ?? document).querySelectorAll(arguments[1]);
    return [...controls].findLast((it) => it.checkVisibility() && label(it) === arguments[0] && !it.closest("[aria-busy], button:disabled"));
"""
# A link or a search changes the address at once, but the page only in a later task.
# A response can move the control away from the pointer. Such a click must not reach another one.
BEFORE_CLICK = """
    window.before = arguments[0].matches("a, [role=search] *") && { hash: location.hash, heading: document.querySelector("h1") };
    if (document.querySelector(".outcome")) arguments[0].scrollIntoView({ block: "center" });
    window.aimed = arguments[0];
    window.stopMiss ??= (event) => {
        if (!aimed || aimed.contains(event.target)) return void (aimed = null);
        event.preventDefault();
        event.stopPropagation();
    };
    addEventListener("click", stopMiss, true);
"""
IS_EARLIER = "return document.activeElement.compareDocumentPosition(arguments[0]) & Node.DOCUMENT_POSITION_PRECEDING"
IS_REPLACED = "return !before || location.hash === before.hash || !before.heading.isConnected"
RUN_AXE = """
    return axe.run({ resultTypes: ["violations"] }).then(({ violations }) => violations
        .filter((it) => ["serious", "critical"].includes(it.impact))
        .map((it) => [it.id, it.nodes.slice(0, 3).map((node) => node.html + node.failureSummary)]));
"""
# Notes the controls that get the focus. The arrow keys reach the values of a list of records.
WATCH_FOCUS = """
    const scope = document.querySelector("dialog[open]") ?? document;
    const controls = scope.querySelectorAll("a[href], button:not(.value), input, select, textarea, summary");
    window.unreached = new Set([...controls].filter((it) => it.checkVisibility() && !it.disabled));
    unreached.delete(document.activeElement);
    for (const control of unreached) control.addEventListener("focus", () => unreached.delete(control));
"""
UNLIMITED = """
    const fields = [...document.querySelectorAll("input:not([type=checkbox]), textarea")];
    return fields.filter((it) => !it.max && !it.title.startsWith("At most")).map((it) => it.outerHTML);
"""
UNREACHED = "return [...unreached].filter((it) => it.checkVisibility()).map((it) => it.outerHTML)"


class Page:
    def __init__(self, browser: Browser, url: str) -> None:
        self.browser, self.url = browser, url
        self.pictures: pathlib.Path | None = None
        self.emulate(LAPTOP, "light")

    def devtools(self, command: str, **parameters: object) -> None:
        self.browser.call("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def emulate(self, size: tuple[int, int], scheme: str) -> None:
        self.devtools("Emulation.setDeviceMetricsOverride", width=size[0], height=size[1], deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    @contextlib.contextmanager
    def disconnected(self) -> Iterator[None]:
        self.devtools("Network.enable")
        self.devtools("Network.setBlockedURLs", urls=["*/v1/*"])
        yield
        self.devtools("Network.setBlockedURLs", urls=[])

    def save_picture(self, name: str) -> None:
        if self.pictures:
            self.pictures.mkdir(parents=True, exist_ok=True)
            (self.pictures / f"{re.sub(r'[^a-z0-9]+', '-', name)}.png").write_bytes(base64.b64decode(self.browser.call("GET", "/screenshot")))

    def run(self, script: str, *arguments: object) -> Any:
        return self.browser.call("POST", "/execute/sync", {"script": script, "args": arguments})

    def sign_in(self, token: str) -> None:
        self.browser.open(self.url)
        self.wait_for("the first page", lambda: self.texts("h1"))
        if self.run("return sessionStorage.length"):
            self.click("Sign out")
        self.fill({"Access token": token})
        self.click("Sign in")
        self.expect("h1", "Overview")

    def open(self, address: str) -> None:
        """Returns when the previous page is gone, even if it had the same address."""
        script = """
            history.pushState(null, "", arguments[0]);
            dispatchEvent(new HashChangeEvent("hashchange", { newURL: location.href }));
        """
        self.run(script, f"#/{address}")

    def reload(self) -> None:
        self.browser.call("POST", "/refresh", NO_PARAMETERS)

    def click(self, *labels: str) -> None:
        for label in labels:
            self.wait_for(f"a click on {label!r}", functools.partial(self.try_click, label))
            self.wait_for(f"the page after {label!r}", lambda: self.run(IS_REPLACED))

    def try_click(self, label: str) -> bool:
        """Fails if a refresh replaces or moves the control meanwhile."""
        element = self.find(label, "a, button, summary, [type=checkbox]")
        self.run(BEFORE_CLICK, element)
        self.command(element, "click")
        return bool(self.run("return !aimed"))

    def fill(self, values: dict[str, str]) -> None:
        for label, value in values.items():
            element = self.find(label, "input:not([type=checkbox]), textarea, select")
            if self.run("return arguments[0].matches('select')", element):
                self.command(self.command(element, "element", using="xpath", value=f"option[.='{value}']"), "click")
            else:
                self.command(element, "clear")
                self.command(element, "value", text=value)

    def search(self, text: str) -> None:
        self.run("window.before = { heading: document.querySelector('h1') }")
        self.fill({"Find a job": text + ENTER})
        self.wait_for("the page of the search", lambda: self.run("return !before.heading.isConnected"))

    def press(self, keys: str) -> None:
        actions = [{"type": kind, "value": key} for key in keys for kind in ["keyDown", "keyUp"]]
        self.browser.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def press_on(self, label: str) -> None:
        """As `click`, with the keyboard only. The console would ignore an Enter that directly follows another."""
        self.tab_to(label, "a, button, summary")
        self.press(SHIFT + ENTER)

    def type_into(self, label: str, text: str) -> None:
        """As `fill`, with the keyboard only."""
        self.tab_to(label, "input, textarea")
        self.run("document.activeElement.select()")
        self.press(text)

    def tab_to(self, label: str, selector: str) -> None:
        element = self.find(label, selector)
        for _ in range(TABS_MAX):
            if self.run("return arguments[0] === document.activeElement", element):
                return
            is_earlier = self.run(IS_EARLIER, element)
            for kind in ["rawKeyDown", "keyUp"]:
                self.devtools("Input.dispatchKeyEvent", type=kind, key="Tab", windowsVirtualKeyCode=9, modifiers=WITH_SHIFT if is_earlier else 0)
        raise AssertionError(f"the tab key does not reach {label!r}")

    def set_time(self, label: str, millis: int) -> None:
        """The keys of a date field depend on the language of the browser."""
        script = """
            const local = new Date(arguments[1] - new Date(arguments[1]).getTimezoneOffset() * 60_000);
            arguments[0].value = local.toISOString().slice(0, 19);
        """
        zone = self.run("return Intl.DateTimeFormat().resolvedOptions().timeZone")
        self.run(script, self.find(f"{label} ({zone})", "input"), millis)

    def find(self, label: str, selector: str) -> Element:
        return dict(self.wait_for(f"the control {label!r}", lambda: self.run(FIND, label, selector)))

    def command(self, element: Element, name: str, **body: str) -> Any:
        (id,) = element.values()
        return self.browser.call("POST", f"/element/{id}/{name}", body or NO_PARAMETERS)

    def wait_for(self, what: str, condition: Callable[[], Result | None]) -> Result:
        try:
            return wait_for(what, condition, STEP_SECONDS)
        except AssertionError as error:
            error.add_note(f"the page shows {self.browser.text()!r}")
            raise

    def texts(self, selector: str) -> list[str]:
        script = "return [...document.querySelectorAll(arguments[0])].filter((it) => it.checkVisibility()).map((it) => it.textContent)"
        return list(self.run(script, selector))

    def expect(self, selector: str, *texts: str) -> None:
        """Waits until the visible elements have exactly these texts."""
        self.wait_for(f"{selector} with {texts}", lambda: self.texts(selector) == list(texts))

    def expect_part(self, selector: str, part: str) -> str:
        """Waits for an element that contains a text, and returns its whole text."""
        return self.wait_for(f"{selector} with {part!r}", lambda: next((text for text in self.texts(selector) if part in text), None))

    def expect_column(self, title: str, *texts: str) -> None:
        self.expect(f"main tbody [data-title='{title}']", *texts)

    def check_accessibility(self) -> None:
        if not self.run("return 'axe' in window"):
            self.run(AXE.read_text())
        assert not (violations := self.run(RUN_AXE)), (self.run("return location.hash"), violations)

    def check_limits(self) -> None:
        assert not (unlimited := self.run(UNLIMITED)), unlimited

    def check_keyboard(self) -> None:
        self.run(WATCH_FOCUS)
        for _ in range(TABS_MAX // 10):
            if not (unreached := self.run(UNREACHED)):
                return
            self.press(TAB * 10)
        raise AssertionError(f"the tab key does not reach {unreached}")

    def check_no_script_failed(self) -> None:
        """The log also has the refused requests, which the tests provoke."""
        entries = self.browser.call("POST", "/se/log", {"type": "browser"})
        assert not [entry for entry in entries if entry["source"] != "network"], entries
