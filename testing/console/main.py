"""Operates the console's pages in Chromium, and checks each effect through the API of `carnax dev`."""

import argparse
import contextlib
import pathlib
import re
import tempfile
from collections.abc import Iterator

import access
import command_line
import double_clicks
import failures
import jobs
import layout
import outcomes
import overview
from harness.browser import chromium
from harness.network import Loopback
from harness.process import Process
from harness.servers import TOKEN, Server
from harness.waiting import wait_for
from page import Page

PARTS = {
    "access": access.run,
    "double-clicks": double_clicks.run,
    "jobs": jobs.run,
    "outcomes": outcomes.run,
    "overview": overview.run,
    "layout": layout.run,
    "scan": jobs.continue_search,
    "scale": overview.run_at_scale,
}
# These parts start their own servers.
CLUSTER_PARTS = ["failures", "command-line"]


def printed(process: Process, pattern: str) -> str:
    def search() -> re.Match[str] | None:
        process.running()
        return re.search(pattern, process.log.read_text())

    return wait_for(f"the start of {process.name}", search)[1]


@contextlib.contextmanager
def signed_in(server: Server, pictures: pathlib.Path | None) -> Iterator[Page]:
    with contextlib.ExitStack() as cleanup:
        folder = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="carnax-browser-", ignore_cleanup_errors=True)))
        browser = cleanup.enter_context(chromium(folder, TZ="Asia/Kolkata"))

        page = Page(browser, f"http://{server.http_address}/console")
        page.pictures = pictures
        page.sign_in(TOKEN)
        yield page
        page.check_no_script_failed()


@contextlib.contextmanager
def started(programs: pathlib.Path) -> Iterator[Server]:
    with contextlib.ExitStack() as cleanup:
        folder = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="carnax-console-", ignore_cleanup_errors=True)))
        server = Server("dev", programs / "carnax", Loopback(), folder)
        server.arguments = ["dev", "--dir", str(folder / "data"), "--listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0"]
        server.settings, server.timeout = {"CARNAX_ADMIN_TOKEN": TOKEN}, 60
        server.start()
        cleanup.callback(server.kill)
        server.http_address = printed(server, r"CARNAX_ENDPOINT=http://(\S+)\n")
        server.kafka_address = printed(server, r"bootstrap.servers=(\S+)\n")
        server.wait_until_ready()
        yield server


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--only", action="append", choices=[*PARTS, *CLUSTER_PARTS], help="run this part; repeatable")
    parser.add_argument("--pictures", type=pathlib.Path, help="folder for a picture of each page of the parts layout, outcomes and failures")
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    for part in arguments.only or [*PARTS, *CLUSTER_PARTS]:
        if part == "command-line":
            command_line.run(programs)
        elif part == "failures":
            with failures.started(programs) as (cluster, store), signed_in(cluster.frontends[0], arguments.pictures) as page:
                failures.run(cluster, store, page)
        else:
            with started(programs) as server, signed_in(server, arguments.pictures) as page:
                PARTS[part](server, page)
        print(f"{part}: passed", flush=True)


if __name__ == "__main__":
    main()
