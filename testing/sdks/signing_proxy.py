"""Goal: `carnax proxy` gives its credentials to the programs of its user, and to no web page or other host. `signing_proxy.py PROGRAMS`

Method: a gateway that checks signatures stands for the function URL of a real cluster. The clients are Python's, Chromium and PyIceberg.
"""

import contextlib
import functools
import http.client
import http.server
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass

from pyiceberg.catalog import load_catalog

from gateway import Exchange, Gateway, credentials
from harness.browser import chromium
from harness.network import Loopback
from harness.process import Process
from harness.servers import TOKEN, Cluster
from harness.waiting import DEADLINE_SECONDS, wait_for

BODY_BYTES_MAX = 16 * 1024 * 1024
CONNECTIONS_MAX = 128
JSON = {"content-type": "application/json"}
NO_PROFILES = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}


class StreamingExchange(Exchange):
    """Passes on all headers, and bodies while they arrive. A caller with a valid signature is the administrator."""

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if not (signed := self.verify(body)) or not self.server.is_allowed:
            self.server.unsigned += not signed
            # Like AWS, it quotes the request that it has expected.
            return self.respond(403, json.dumps({"Message": "Forbidden. " * 20 + str(self.headers)}).encode())
        self.server.signed.append(signed)

        if self.path.startswith("/moved"):
            self.send_response(307)
            self.send_header("location", f"http://{self.server.frontend}/v1/whoami")
            return self.end_headers()
        if self.path == "/broken":
            self.wfile.write(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\npart\r\n")
            return None

        headers = {name: value for name, value in self.headers.items() if name.lower() not in ("authorization", "host")}
        with contextlib.closing(http.client.HTTPConnection(self.server.frontend, timeout=DEADLINE_SECONDS)) as connection:
            connection.request(self.command, self.path, body, headers | {"authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            while chunk := response.read1():
                self.wfile.write(chunk)
        return None

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


@dataclass(frozen=True)
class Proxy:
    address: str
    process: Process

    @contextlib.contextmanager
    def open(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> Iterator[http.client.HTTPResponse]:
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=DEADLINE_SECONDS)) as connection:
            connection.request(method, path, body, headers or {})
            yield connection.getresponse()

    def call(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> tuple[int, str]:
        with self.open(method, path, body, headers) as response:
            return response.status, response.read().decode()

    def append(self, key: str) -> None:
        body = json.dumps({"records": [{"key": key, "value": {"item": key}}]}).encode()
        assert self.call("POST", "/v1/topics/orders/records?encoding=json", body, JSON)[0] == 200


def start(cluster: Cluster, process: Process, pattern: str) -> str:
    cluster.clients.append(process)
    process.start()
    return wait_for(f"the start of {process.name}", lambda: re.search(pattern, process.log.read_text()) if process.running() else None)[1]


def start_proxy(cluster: Cluster, name: str, settings: dict[str, str]) -> Proxy:
    process = Process(name, cluster.programs / "carnax", cluster.folder)
    process.arguments = ["proxy", "--listen=127.0.0.1:0"]
    process.settings = NO_PROFILES | {"HOME": str(cluster.folder)} | settings
    return Proxy(start(cluster, process, r"console +http://(\S+)/console"), process)


def requests_are_signed(proxy: Proxy, gateway: Gateway) -> None:
    proxy.append("a b:ü")
    # Older versions of curl cannot sign such a query. Credentials of the client are replaced.
    foreign = {"authorization": "Bearer any", "x-amz-security-token": "any", "cookie": "a=b"}
    status, text = proxy.call("GET", "/v1/topics/orders/key?max_records=1&key=a+b:%C3%BC&encoding=json", headers=foreign)
    assert status == 200 and json.loads(text)["records"][0]["value"] == {"item": "a b:ü"}, text
    assert "queue_not_found" in proxy.call("GET", "/v1/queues/a%20b%2Fc")[1]
    assert {signed[:3] for signed in gateway.signed} == {("KEY", "eu-west-1", "lambda")} and not gateway.unsigned


def responses_are_streamed(proxy: Proxy) -> None:
    with proxy.open("GET", "/v1/topics/orders/records?follow") as events:
        proxy.append("streamed")
        assert events.chunked and any(b"streamed" in line for line in events)

    with proxy.open("GET", "/broken") as download, contextlib.suppress(http.client.IncompleteRead):
        raise AssertionError(f"a broken response has ended normally: {download.read()!r}")


def credentials_stay_with_the_endpoint(proxy: Proxy, gateway: Gateway) -> None:
    with proxy.open("GET", "/moved") as response:
        assert (response.status, response.headers["location"]) == (307, f"http://{gateway.frontend}/v1/whoami")

    before = len(gateway.signed)
    for target, headers in [("/v1/topics", {"host": "shop.invalid"}), (f"http://{gateway.frontend}/v1/topics", {"host": proxy.address})]:
        assert proxy.call("GET", target, headers=headers)[0] == 403
    assert proxy.call("OPTIONS", "*")[0] == 400 and len(gateway.signed) == before

    gateway.is_allowed = False
    status, text = proxy.call("GET", "/v1/topics")
    gateway.is_allowed = True
    assert status == 403 and "lambda:InvokeFunctionUrl" in text and "session/of" not in text + proxy.process.log.read_text(), text


def limits_hold(proxy: Proxy) -> None:
    status, text = proxy.call("POST", "/v1/topics/orders/records", b" " * (BODY_BYTES_MAX + 1), JSON)
    assert status == 413 and "limit 16777216" in text, text

    # A client beyond the limit gets the place of one that leaves.
    host, port = proxy.address.split(":")
    idle = [socket.create_connection((host, int(port))) for _ in range(CONNECTIONS_MAX)]
    with contextlib.closing(http.client.HTTPConnection(proxy.address, timeout=DEADLINE_SECONDS)) as waiting:
        waiting.request("GET", "/v1/topics")
        for connection in idle:
            connection.close()
        assert waiting.getresponse().status == 200


def an_engine_reads_without_credentials(proxy: Proxy, cluster: Cluster) -> None:
    store = {"s3.endpoint": cluster.settings["AWS_ENDPOINT_URL_S3"], "s3.region": cluster.settings["AWS_REGION"]}
    delegation = {"header.X-Iceberg-Access-Delegation": "remote-signing"}
    catalog = load_catalog("carnax", uri=f"http://{proxy.address}/iceberg", **store, **delegation)
    assert catalog.table_exists("topics.orders")
    assert sorted(catalog.load_table("topics.orders").scan().to_arrow()["item"].to_pylist()) == ["a b:ü", "streamed"]


def only_the_console_acts_in_a_browser(proxy: Proxy, gateway: Gateway, cluster: Cluster) -> None:
    url = f"http://{proxy.address}/v1/topics/orders/records"
    body = json.dumps(json.dumps({"records": [{"value": "{}"}]}))
    requests = f"""Promise.allSettled([
        fetch("{url}", {{ method: "POST", headers: {json.dumps(JSON)}, body: {body} }}),
        fetch("{url}", {{ method: "POST", mode: "no-cors", body: {body} }}),
        fetch("{url}", {{ mode: "no-cors" }}),
    ])"""
    (cluster.folder / "site").mkdir()
    (cluster.folder / "site/index.html").write_text(f"<body><script>{requests}.then(() => document.body.append('done'))</script>")
    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=cluster.folder / "site")

    with chromium(cluster.folder) as browser, http.server.ThreadingHTTPServer(("127.0.0.1", 0), files) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        before = len(gateway.signed)
        browser.open(f"http://127.0.0.1:{site.server_port}/")
        wait_for("the requests of the other site", lambda: "done" in browser.text())
        assert len(gateway.signed) == before and proxy.process.log.read_text().count("another site") == 3
        site.shutdown()

        browser.open(f"http://{proxy.address}/")
        wait_for("the overview", lambda: "orders" in browser.text())
        script = f'return fetch("{url}", {{ method: "POST", headers: {json.dumps(JSON)}, body: {body} }}).then((response) => response.status)'
        assert browser.call("POST", "/execute/sync", {"script": script, "args": []}) == 200


def a_token_keeps_its_limits_and_a_dead_endpoint_is_skipped(cluster: Cluster) -> None:
    first, second = cluster.frontends
    endpoints = {"CARNAX_ENDPOINT": f"http://{first.http_address},http://{second.http_address}"}
    program = cluster.programs / "carnax"
    token = subprocess.check_output([program, "token", "create", "--grant=read:topic/orders"], env=endpoints | {"CARNAX_TOKEN": TOKEN}, text=True)
    proxy = start_proxy(cluster, "with-token", endpoints | {"CARNAX_TOKEN": token.strip()})
    assert proxy.call("DELETE", "/v1/topics/orders", headers={"authorization": f"Bearer {TOKEN}"})[0] == 403

    first.stop()
    assert proxy.call("GET", "/v1/topics/orders/records")[0] == 200
    second.stop()
    status, text = proxy.call("GET", "/v1/topics/orders/records")
    assert status == 503 and "cannot connect" in text, text
    proxy.process.stop()


def wrong_starts_are_refused(cluster: Cluster) -> None:
    settings = NO_PROFILES | {"HOME": str(cluster.folder), "CARNAX_ENDPOINT": f"http://{cluster.frontends[0].http_address}"}
    for address, reason in [("0.0.0.0:0", "needs a loopback address"), ("127.0.0.1:0", "set CARNAX_TOKEN")]:
        command = [str(cluster.programs / "carnax"), "proxy", f"--listen={address}"]
        result = subprocess.run(command, env=settings, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        assert result.returncode != 0 and reason in result.stderr, result


def main(programs: pathlib.Path) -> None:
    # PyIceberg must find no credentials for the bucket.
    os.environ.update(NO_PROFILES)
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), nodes=1) as cluster:
        cluster.start(store_options=[])
        cluster.frontends[0].call("PUT", "/v1/topics/orders", {"partitions": 1, "config": {"table.mode": "columns"}})
        wrong_starts_are_refused(cluster)

        with Gateway(cluster.frontends[0].http_address) as gateway:
            gateway.RequestHandlerClass = StreamingExchange
            endpoint = f"http://id.lambda-url.eu-west-1.localhost:{gateway.server_port}/"
            proxy = start_proxy(cluster, "signing", credentials("KEY") | {"CARNAX_ENDPOINT": endpoint})
            requests_are_signed(proxy, gateway)
            responses_are_streamed(proxy)
            credentials_stay_with_the_endpoint(proxy, gateway)
            limits_hold(proxy)
            an_engine_reads_without_credentials(proxy, cluster)
            only_the_console_acts_in_a_browser(proxy, gateway, cluster)
            assert not gateway.unsigned

        a_token_keeps_its_limits_and_a_dead_endpoint_is_skipped(cluster)
    print("The proxy works.")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
