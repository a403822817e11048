"""Chromium, controlled over WebDriver. It can reach only loopback addresses."""

import contextlib
import os
import pathlib
from collections.abc import Iterator
from typing import Any

import httpx

from harness.browser import chromedriver
from harness.waiting import wait_for

OPTIONS = ["--headless=new", "--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.*", "--window-size=1280,700"]


class Browser:
    def __init__(self, port: int) -> None:
        self.client, self.url = httpx.Client(trust_env=False, timeout=120), f"http://127.0.0.1:{port}/session"
        options = {"goog:chromeOptions": {"args": OPTIONS + ["--no-sandbox"] * (os.getuid() == 0)}}
        self.url += "/" + self.post("", capabilities={"alwaysMatch": options})["sessionId"]

    def post(self, path: str, **body: object) -> Any:
        response = self.client.post(self.url + path, json=body)
        if response.is_error:
            raise OSError(response.json()["value"]["message"])
        return response.json()["value"]

    def open(self, url: str) -> None:
        self.post("/url", url=url)

    def run(self, script: str) -> Any:
        return self.post("/execute/sync", script=script, args=[])

    def wait_for_text(self, text: str) -> str:
        """Returns the whole text of the page."""
        return wait_for(text, lambda: page if text in (page := str(self.run("return document.body.innerText"))) else None, 60)

    def find(self, selector: str) -> str:
        (element,) = wait_for(selector, lambda: self.post("/element", using="css selector", value=selector), 60).values()
        return f"/element/{element}"

    def click(self, selector: str) -> None:
        self.post(f"{self.find(selector)}/click")

    def type(self, selector: str, text: str) -> None:
        self.post(f"{self.find(selector)}/value", text=text)


@contextlib.contextmanager
def chromium(folder: pathlib.Path) -> Iterator[Browser]:
    with chromedriver(folder) as port, contextlib.ExitStack() as stack:
        browser = Browser(port)
        stack.callback(browser.client.delete, browser.url)
        yield browser
