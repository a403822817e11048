"""On LocalStack, requests must reach a function URL unchanged, as on AWS. These checks use the deployment of a tutorial, which saves minutes."""

import contextlib
import http.client
import json
import subprocess

from harness.browser import Browser
from harness.waiting import DEADLINE_SECONDS, wait_for

GROUPS = ["arn:aws:iam::123456789012:role/billing", "a%2Fb?c#d"]
FOREIGN = {"Origin": "https://other.example"}


def check(environment: dict[str, str], browser: Browser) -> None:
    def carnax(*arguments: str) -> str:
        return subprocess.check_output(["carnax", *arguments], env=environment, text=True, timeout=DEADLINE_SECONDS)

    for group in GROUPS:
        carnax("group", "reset", group, "--topic", "orders", "--to", "latest", "--execute")
        assert f'"{group}"' in carnax("group", "list", "--output", "json"), group

    api, services = environment["CARNAX_API_PORT"], environment["CARNAX_LOCALSTACK_PORT"]
    own = {"Origin": f"http://127.0.0.1:{api}", "Content-Type": "application/json"}
    assert send(api, "PUT", "/v1/topics/from-a-browser", own, json.dumps({"partitions": 1})).status == 201
    browser.open(f"http://127.0.0.1:{api}/console#/topics")
    wait_for("the topic in the console", lambda: "from-a-browser" in browser.text())

    # The deployment is open, so other sites must be able neither to read it nor to use LocalStack.
    for method in ("GET", "OPTIONS"):
        assert "Access-Control-Allow-Origin" not in send(api, method, "/v1/topics", FOREIGN | {"Access-Control-Request-Method": "PUT"}).headers
    assert send(api, "GET", "/_localstack/health", FOREIGN).status == 404
    assert send(services, "GET", "/_localstack/health", FOREIGN).status == 403


def send(port: str, method: str, path: str, headers: dict[str, str], body: str | None = None) -> http.client.HTTPResponse:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=DEADLINE_SECONDS)) as connection:
        connection.request(method, path, body, headers)
        return connection.getresponse()
