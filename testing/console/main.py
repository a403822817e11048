"""Operates the console's pages in Chromium, and checks each effect through the API of `carnax dev`."""

import argparse
import contextlib
import pathlib
import re
import tempfile
from collections.abc import Iterator

import access
import jobs
import layout
import overview
from harness.browser import Browser
from harness.network import Loopback
from harness.process import Process
from harness.servers import TOKEN, Server
from harness.waiting import wait_for
from page import Page

PARTS = {
    "access": access.run,
    "jobs": jobs.run,
    "overview": overview.run,
    "layout": layout.run,
    "scan": jobs.continue_search,
    "scale": overview.run_at_scale,
}


def printed(process: Process, pattern: str) -> str:
    def search() -> re.Match[str] | None:
        process.running()
        return re.search(pattern, process.log.read_text())

    return wait_for(f"the start of {process.name}", search)[1]


@contextlib.contextmanager
def started(programs: pathlib.Path) -> Iterator[tuple[Server, Page]]:
    with contextlib.ExitStack() as cleanup:
        folder = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="carnax-console-", ignore_cleanup_errors=True)))
        server = Server("dev", programs / "carnax", Loopback(), folder)
        server.arguments = ["dev", "--dir", str(folder / "data"), "--listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0"]
        server.settings, server.timeout = {"CARNAX_ADMIN_TOKEN": TOKEN}, 60
        driver = Process("chromedriver", pathlib.Path("chromedriver"), folder)
        driver.arguments, driver.settings = ["--port=0"], {"HOME": str(folder), "TZ": "Asia/Kolkata"}
        for process in (server, driver):
            process.start()
            cleanup.callback(process.kill)
        server.http_address = printed(server, r"CARNAX_ENDPOINT=http://(\S+)\n")
        server.wait_until_ready()
        browser = Browser(int(printed(driver, r"successfully on port (\d+)\.")), folder / "profile")
        cleanup.callback(browser.close)
        yield server, Page(browser, f"http://{server.http_address}/console")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; repeatable")
    parser.add_argument("--pictures", type=pathlib.Path, help="folder for a picture of each page of the part layout")
    arguments = parser.parse_args()
    for part in arguments.only or PARTS:
        with started(arguments.programs.resolve()) as (server, page):
            page.pictures = arguments.pictures
            page.sign_in(TOKEN)
            PARTS[part](server, page)
            page.check_no_script_failed()
            print(f"{part}: passed", flush=True)


if __name__ == "__main__":
    main()
