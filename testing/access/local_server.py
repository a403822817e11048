"""`carnax dev` obeys neither a web page in Chromium nor another user of the machine."""

import contextlib
import functools
import http.server
import pathlib
import re
import subprocess
import tempfile
import threading
from collections.abc import Iterator

import node_port
from findings import Kind
from harness.browser import chromium
from harness.network import Loopback
from harness.servers import HTTP_PORT, KAFKA_PORT, Server
from harness.waiting import wait_for
from setting import Trial

# Requests that a browser sends without asking the server first.
PAGE = """<body><script>
const post = (path) => fetch(`http://{address}${{path}}`, {{ method: "POST", mode: "no-cors" }});
Promise.all([post("/v1/queues/jobs/purge"), post("/v1/queues/jobs/pause")]).then(() => (document.body.innerText = "sent"));
</script></body>"""


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        pass


def run(trial: Trial) -> None:
    with tempfile.TemporaryDirectory() as name, started(trial, pathlib.Path(name)) as server:
        folder = pathlib.Path(name)
        server.call("PUT", "/v1/topics/jobs", {"partitions": 1})
        server.call("PUT", "/v1/queues/jobs", {"topics": ["jobs"], "start": "earliest"})
        server.call("POST", "/v1/topics/jobs/records", {"records": [{"value": "job"}]})

        (folder / "page").mkdir()
        (folder / "page/index.html").write_text(PAGE.format(address=server.http_address))
        with other_site(folder / "page") as url, chromium(folder) as browser:
            browser.open(url)
            wait_for("requests of the page", lambda: browser.text() == "sent")
            queue = server.call("GET", "/v1/queues/jobs")
            trial.findings.check(queue["backlog"] == 1 and not queue.get("paused"), Kind.BROWSER, "a page in Chromium has changed a queue")

            browser.open(f"http://{server.http_address}/console")
            wait_for("the server's own console", lambda: "jobs" in browser.text())

        sockets = subprocess.check_output(["ss", "--no-header", "--listening", "--tcp", "--numeric", "--processes"], text=True)
        ports = {int(port) for port in re.findall(rf":(\d+) .*pid={server.running().pid},", sockets)}
        trial.findings.check(ports == {HTTP_PORT, KAFKA_PORT}, Kind.NODE, f"carnax dev listens on the ports {sorted(ports)}")
        node_port.check_folder(trial, folder / "data")
        subprocess.run([server.program, "--endpoint", f"http://{server.http_address}", "cluster", "verify"], check=True, capture_output=True)


@contextlib.contextmanager
def started(trial: Trial, folder: pathlib.Path) -> Iterator[Server]:
    server = Server("dev", trial.programs / "carnax", Loopback(), folder)
    server.arguments = ["dev", "--dir", str(folder / "data"), "--listen", server.http_address, "--kafka-listen", server.kafka_address]
    server.login = {}
    server.start()
    try:
        server.wait_until_ready()
        yield server
        server.stop()
    finally:
        server.kill()


@contextlib.contextmanager
def other_site(folder: pathlib.Path) -> Iterator[str]:
    """Serves a folder, and yields its URL."""
    handler = functools.partial(QuietHandler, directory=folder)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{site.server_port}/"
        site.shutdown()
