"""Follows tutorials as a reader would: `main.py FOLDER_OF_CARNAX docs/tutorials/*.md [--run-rust]`.

Each one runs in an empty folder, which is kept after a failure. Only its ports are replaced, by free ones, and Cargo by cargo.py.
harness/page.py describes the steps. Without the option, a block ends after its Rust program is built, because deploying that takes long.
The argument "README.md#Try it" follows only the section with that heading.
"""

import contextlib
import os
import pathlib
import re
import shlex
import shutil
import socket
import sys
import tempfile
import urllib.request

import cargo
import deployment
import function_url
from harness import terminal
from harness.browser import Browser, chromium
from harness.page import Command, File, Server, View, matches, parse, read
from harness.ports import free_port
from harness.process import Process
from harness.terminal import STEP_SECONDS
from harness.waiting import wait_for

HTTP, KAFKA, WEB, LOCALSTACK = "8080", "9092", "8000", "4566"
DEPLOY_SECONDS = 900


class Reader:
    def __init__(self, programs: pathlib.Path, folder: pathlib.Path, cleanup: contextlib.ExitStack) -> None:
        self.programs, self.folder, self.cleanup = programs, folder, cleanup
        self.ports = {name: free_port() for name in [HTTP, KAFKA, WEB, LOCALSTACK]}
        self.browser: Browser | None = None
        self.environment = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "HOME": str(folder),
            "CARNAX_LISTEN": f"127.0.0.1:{self.ports[HTTP]}",
            "CARNAX_KAFKA_LISTEN": f"127.0.0.1:{self.ports[KAFKA]}",
            "CARNAX_ENDPOINT": f"http://127.0.0.1:{self.ports[HTTP]}",
            "CARNAX_API_PORT": str(self.ports[HTTP]),
            "CARNAX_LOCALSTACK_PORT": str(self.ports[LOCALSTACK]),
            "CARNAX_BIN_DIR": str(programs),
            "AWS_EC2_METADATA_DISABLED": "true",
            "CHECKPOINT_DISABLE": "1",
        }
        # The archive of a release must find its programs by itself.
        if (programs / "carnax-deploy").exists():
            del self.environment["CARNAX_BIN_DIR"]

    def follow(self, page: str, runs_rust: bool) -> None:
        if "$ carnax-deploy" in page:
            deployment.prepare(self.folder, self.environment, self.cleanup)
        if "import duckdb" in page:
            deployment.install_duckdb_extensions(self.folder)
        if "$ cargo " in page and not cargo.can_build(self.programs):
            print("no Rust libraries beside the programs, omitting the optional section", flush=True)
            page = re.sub(r"^## Optional: .*?(?=^## )", "", page, flags=re.DOTALL | re.MULTILINE)
        if not runs_rust:
            page = re.sub(r"^(\$ cargo .*?\n).*?(?=^```)", r"\1", page, flags=re.DOTALL | re.MULTILINE)
        for step in parse(self.with_ports(page)):
            match step:
                case File(name, text):
                    (self.folder / name).write_text(text)
                case Server(command):
                    self.start(command)
                    wait_for_url(f"{self.environment['CARNAX_ENDPOINT']}/readyz")
                    if f"--port {self.ports[WEB]}" in command:
                        wait_for(command, lambda: socket.create_connection(("127.0.0.1", self.ports[WEB])), STEP_SECONDS).close()
                case Command(command) if command.startswith("cargo "):
                    cargo.build(command, self.folder, self.programs)
                case Command("carnax-deploy down localstack"):
                    function_url.check(self.environment, self.open_browser())
                    deployment.exercise(self.folder, self.environment)
                    self.run(step)
                case Command():
                    self.run(step)
                case View():
                    self.view(step)

    def start(self, command: str) -> None:
        words = shlex.split(command)
        server = Process(words[0], pathlib.Path("env"), self.folder)
        server.arguments, server.settings = [f"--chdir={self.folder}", *words], self.environment
        self.cleanup.callback(server.kill)
        server.start()

    def run(self, step: Command) -> None:
        seconds = DEPLOY_SECONDS if step.command.startswith("carnax-deploy") else STEP_SECONDS
        terminal.run(step, self.folder, self.environment, seconds)

    def run_block(self, code: str) -> str:
        return terminal.run_block(code, self.folder, self.environment)

    def with_ports(self, page: str) -> str:
        return re.sub(rf"\b({HTTP}|{KAFKA}|{WEB}|{LOCALSTACK})\b", lambda port: str(self.ports[port[0]]), page)

    def open_browser(self) -> Browser:
        if self.browser is None:
            self.browser = self.cleanup.enter_context(chromium(self.folder))
        return self.browser

    def view(self, step: View) -> None:
        browser = self.open_browser()
        if step.url:
            wait_for_url(step.url)
            browser.open(step.url)
        try:
            wait_for(f"the text {step.text!r}", lambda: matches(step.text, browser.text()), STEP_SECONDS)
        except AssertionError as error:
            error.add_note(f"the page shows {browser.text()!r}")
            raise


def wait_for_url(url: str) -> None:
    wait_for(url, lambda: urllib.request.urlopen(url, timeout=STEP_SECONDS), STEP_SECONDS).close()


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    programs, *pages = (pathlib.Path(word) for word in sys.argv[1:] if word != "--run-rust")
    for page in pages:
        folder = pathlib.Path(tempfile.mkdtemp(prefix="carnax-tutorial-"))
        print(f"{page}: running in {folder}", flush=True)
        with contextlib.ExitStack() as cleanup:
            Reader(programs.resolve(), folder, cleanup).follow(read(str(page)), "--run-rust" in sys.argv)
        shutil.rmtree(folder, ignore_errors=True)
        print(f"{page}: passed")


if __name__ == "__main__":
    main()
