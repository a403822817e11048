"""One tab of Chromium, controlled through ChromeDriver."""

import contextlib
import json
import os
import pathlib
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness.ports import free_port
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS, wait_for


class Browser:
    def __init__(self, driver_port: int, profile: pathlib.Path) -> None:
        self.url = f"http://127.0.0.1:{driver_port}"
        arguments = ["--headless=new", "--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.*", f"--user-data-dir={profile}"]
        # Chromium refuses to start its sandbox as root.
        if os.getuid() == 0:
            arguments.append("--no-sandbox")
        session = self.call("POST", "/session", {"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": arguments}}}})
        self.url += f"/session/{session['sessionId']}"

    def open(self, url: str) -> None:
        self.call("POST", "/url", {"url": url})

    def text(self) -> str:
        return str(self.call("POST", "/execute/sync", {"script": "return document.body.innerText", "args": []}))

    def close(self) -> None:
        self.call("DELETE", "")

    def call(self, method: str, path: str, body: object = None) -> Any:
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, method=method)
        with urllib.request.urlopen(request, timeout=DEADLINE_SECONDS) as response:
            return json.load(response)["value"]


@contextlib.contextmanager
def chromedriver(folder: pathlib.Path, **settings: str) -> Iterator[int]:
    """Runs ChromeDriver, and yields its port."""
    # With port 0, it would take a free port of IPv6, and exit if that number is in use on IPv4.
    port = free_port()
    driver = Process(f"chromedriver-{port}", pathlib.Path("chromedriver"), folder)
    driver.arguments = [f"--port={port}"]
    driver.settings = {"HOME": str(folder), **settings}

    driver.start()
    try:
        wait_for("the start of ChromeDriver", lambda: driver.running() and "started successfully" in driver.log.read_text())
        yield port
    finally:
        driver.kill()


@contextlib.contextmanager
def chromium(folder: pathlib.Path, **settings: str) -> Iterator[Browser]:
    """Runs a browser whose profile is in the folder. The settings are added to its environment."""
    with chromedriver(folder, **settings) as port, contextlib.closing(Browser(port, folder / "profile")) as browser:
        yield browser
