"""Goal: streams of Python and TypeScript are interchangeable, also if their writer fails midway. `streams.py FOLDER_OF_CARNAX`

Method: the TypeScript client runs in Chromium (streams.html), against a development server that requires a token.
"""

import asyncio
import contextlib
import http.server
import json
import pathlib
import re
import sys
import tempfile
import threading
import urllib.parse
from collections.abc import Callable
from typing import Any

import httpx
from carnax import AsyncCarnax, Carnax, CarnaxError, StreamChunk

from harness.browser import Browser, chromium
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS, wait_for

HERE = pathlib.Path(__file__).resolve().parent
TOKEN = "carnax_admin_" + "0123456789" * 4
NAME = "chat ü/&+(1)!"
CHUNKS = ["one", "zwölf 🙂\n", "\ud83d", b"\x00\xff", None, {"type": "text", "parts": [1.5, True]}, *range(4)]
# The chunks in events, and in the values of records.
PLAIN = ["AP8=" if isinstance(chunk, bytes) else chunk for chunk in CHUNKS]

Outcome = tuple[list[StreamChunk], str | None]


class ModelError(Exception):
    pass


class Pages(http.server.ThreadingHTTPServer):
    carnax: Carnax


class Page(http.server.SimpleHTTPRequestHandler):
    """Serves the page, the TypeScript client, and the events of `respond`."""

    server: Pages

    def translate_path(self, path: str) -> str:
        self.directory = str(HERE.parents[1] / "sdk/typescript/dist")
        return str(HERE / "streams.html") if path == "/" else super().translate_path(path)

    def do_GET(self) -> None:
        if not self.path.startswith("/events?"):
            return super().do_GET()
        response = self.server.carnax.stream(urllib.parse.unquote(self.path.partition("?")[2])).respond(self.headers["last-event-id"])
        self.send_response(response.status)
        for header in response.headers.items():
            self.send_header(*header)
        self.end_headers()
        # The browser would wait for seconds before it reconnects.
        self.wfile.writelines([b"retry: 10\n\n"] if response.status == 200 else [])
        self.wfile.writelines(response.body)

    def log_message(self, format: str, *arguments: object) -> None:
        pass


class Clients:
    def __init__(self, endpoint: str, browser: Browser) -> None:
        self.blocking, self.asynchronous, self.browser = Carnax(endpoint, token=TOKEN), AsyncCarnax(endpoint, token=TOKEN), browser
        self.call("connect", endpoint, TOKEN)

    def call(self, function: str, *arguments: object) -> Any:
        return self.browser.call("POST", "/execute/sync", {"script": f"return calls.{function}(...arguments)", "args": arguments})

    def write_blocking(self, fails: bool) -> str:
        stream = self.blocking.begin_stream("chats", NAME)
        with contextlib.suppress(ModelError), stream.writer() as writer:
            for chunk in CHUNKS:
                writer.write(chunk)
            if fails:
                raise ModelError
        return stream.id

    def write_asynchronously(self, fails: bool) -> str:
        async def write() -> str:
            stream = await self.asynchronous.begin_stream("chats", NAME)
            with contextlib.suppress(ModelError):
                async with stream.writer() as writer:
                    for chunk in CHUNKS:
                        await writer.write(chunk)
                    if fails:
                        raise ModelError
            return stream.id

        return asyncio.run(write())

    def write_in_browser(self, fails: bool) -> str:
        id: str = self.call("begin", NAME)
        self.call("write", id, [json.dumps(chunk, default=lambda data: {"bytes": list(data)}) for chunk in CHUNKS], fails)
        return id

    def read_blocking(self, id: str, cursor: str | None) -> Outcome:
        chunks: list[StreamChunk] = []
        try:
            for chunk in self.blocking.stream(id).read(cursor):
                chunks.append(chunk)
        except CarnaxError as error:
            return chunks, error.code
        return chunks, None

    def read_asynchronously(self, id: str, cursor: str | None) -> Outcome:
        async def read() -> Outcome:
            chunks: list[StreamChunk] = []
            try:
                async for chunk in self.asynchronous.stream(id).read(cursor):
                    chunks.append(chunk)
            except CarnaxError as error:
                return chunks, error.code
            return chunks, None

        return asyncio.run(read())

    def read_in_browser(self, id: str, cursor: str | None) -> Outcome:
        chunks, error = self.call("read", id, cursor)
        decoder = json.JSONDecoder(object_hook=lambda fields: bytes(fields["bytes"]) if "bytes" in fields else fields)
        return [StreamChunk(decoder.decode(text), after) for text, after in chunks], error


def every_reader_gets_the_chunks_and_the_end(clients: Clients, write: Callable[[bool], str], fails: bool) -> None:
    id = write(fails)
    stream = clients.blocking.stream(id)
    assert stream.id == clients.call("idOf", id) == id
    chunks, error = clients.read_in_browser(id, None)
    assert ([chunk.value for chunk in chunks], error) == (CHUNKS, "stream_failed" if fails else None), (chunks, error)
    for read in (clients.read_blocking, clients.read_asynchronously, clients.read_in_browser):
        assert read(id, None) == (chunks, error), read
        assert read(id, chunks[3].cursor) == (chunks[4:], error), read

    # Comments depend on the timing.
    assert b"".join(stream.respond().body).decode().replace(":\n\n", "") == clients.call("respond", id).replace(":\n\n", "")
    *events, last = clients.call("listen", f"/events?{urllib.parse.quote(id)}")
    assert [(name, json.loads(data)) for name, data in events] == [("message", chunk) for chunk in PLAIN], events
    assert last == (["failed", '{"type":"error","errorText":"stream_failed"}'] if fails else ["message", "[DONE]"]), last

    *events, last = clients.call("listen", stream.read_url())
    assert [chunk for _, data in events for chunk in json.loads(data)["value"]] == PLAIN, events
    assert last == ["end", '"failed"' if fails else '"complete"'], last


def each_client_stops_the_other(clients: Clients) -> None:
    stream = clients.blocking.begin_stream("chats", NAME)
    with stream.writer() as writer:
        clients.call("stop", stream.id)
        assert writer.stopped.wait(DEADLINE_SECONDS)
    id = clients.call("begin", NAME)
    clients.blocking.stream(id).stop()
    assert clients.call("stopped", id)


def a_url_permits_one_stream_until_it_expires(clients: Clients) -> None:
    def status(url: str) -> int:
        return httpx.get(url, timeout=DEADLINE_SECONDS).status_code

    stream = clients.blocking.stream(clients.write_blocking(False))
    url, short = stream.read_url(expires_in=7 * 86_400), stream.read_url(expires_in=0.001)
    assert TOKEN[-40:] not in url
    assert [status(url), status(url.replace("key=", "key=x")), status(url.partition("&expires=")[0])] == [200, 401, 401]
    wait_for("the expiry", lambda: status(short) == 401)


def start(programs: pathlib.Path, cleanup: contextlib.ExitStack) -> Clients:
    folder = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
    pages = cleanup.enter_context(Pages(("127.0.0.1", 0), Page))
    threading.Thread(target=pages.serve_forever, daemon=True).start()
    cleanup.callback(pages.shutdown)
    origin = f"http://127.0.0.1:{pages.server_port}"

    server = Process("carnax", programs / "carnax", folder)
    server.arguments = ["dev", f"--dir={folder}/data", "--listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0", f"--cors-origins={origin}"]
    server.settings = {"CARNAX_ADMIN_TOKEN": TOKEN}
    cleanup.callback(server.kill)
    server.start()
    pattern = r"export CARNAX_ENDPOINT=(.*)\n"
    endpoint = wait_for("the start of carnax", lambda: re.search(pattern, server.log.read_text()) if server.running() else None)[1]

    browser = cleanup.enter_context(chromium(folder))
    browser.call("POST", "/timeouts", {"script": round(DEADLINE_SECONDS * 1_000)})
    browser.open(origin)
    clients = Clients(endpoint, browser)
    pages.carnax = cleanup.enter_context(clients.blocking)
    clients.blocking.topic("chats").create(7)
    return clients


def main() -> None:
    with contextlib.ExitStack() as cleanup:
        clients = start(pathlib.Path(sys.argv[1]).resolve(), cleanup)
        for write in (clients.write_blocking, clients.write_asynchronously, clients.write_in_browser):
            for fails in (False, True):
                every_reader_gets_the_chunks_and_the_end(clients, write, fails)
                print(f"{write.__name__}, {'failed' if fails else 'complete'}: passed", flush=True)
        each_client_stops_the_other(clients)
        a_url_permits_one_stream_until_it_expires(clients)
        print("stops and signed URLs: passed")


if __name__ == "__main__":
    main()
