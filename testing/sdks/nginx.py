"""Runs nginx with the settings in the manual."""

import http.client
import pathlib
import re
import shutil
import socket
import subprocess

from harness.network import Loopback
from harness.process import Process
from harness.servers import HTTP_PORT, TOKEN
from harness.waiting import DEADLINE_SECONDS, wait_for
from trial import Trial

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/log/gateways.md"
FOLDERS = "".join(f"{name}_temp_path {name};" for name in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])


def the_settings_of_the_manual_work(trial: Trial) -> None:
    sdk, program = trial.sdk, shutil.which("nginx")
    if not program:
        report = "source .ci/shared.sh && left_out 'the settings for nginx (there is no nginx)'"
        subprocess.run(["bash", "-c", report], cwd=PAGE.parents[2], check=True)
        return
    address, folder = Loopback().add("nginx"), sdk.cluster.folder / f"{sdk.name}.nginx"
    [settings] = re.findall(r"```nginx\n(.*?)```", PAGE.read_text(), re.DOTALL)
    # The second frontend is down.
    replacements = {"10.0.0.1:8080": sdk.frontend.http_address, "10.0.0.2:8080": f"{address}:{HTTP_PORT + 1}"}
    replacements["listen 8080"] = f"listen {address}:{HTTP_PORT}"
    for old, new in replacements.items():
        assert old in settings, old
        settings = settings.replace(old, new)
    folder.mkdir()
    (folder / "nginx.conf").write_text(f"daemon off; master_process off; pid pid; events {{}} http {{ access_log access.log; {FOLDERS}\n{settings}}}")
    server = Process(f"{sdk.name}-nginx", pathlib.Path(program), sdk.cluster.folder)
    server.arguments = ["-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]
    sdk.cluster.clients.append(server)
    server.start()
    wait_for("nginx", lambda: socket.create_connection((address, HTTP_PORT))).close()

    sdk.settings |= {"CARNAX_ENDPOINT": f"http://{address}:{HTTP_PORT}", "CARNAX_TOKEN": TOKEN}
    trial.serve()
    check_http(f"{address}:{HTTP_PORT}", sdk.other_topic)
    trial.keep_running(70)
    trial.advance()
    assert not re.findall(r'" 5\d\d .*', (folder / "access.log").read_text())
    server.kill()


def check_http(address: str, topic: str) -> None:
    """Large requests pass, names keep their encoding, and events are not held back."""

    def send(method: str, path: str, body: str | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(address, timeout=DEADLINE_SECONDS)
        connection.request(method, f"/v1{path}", body, {"authorization": f"Bearer {TOKEN}", "content-type": "application/json"})
        return connection.getresponse()

    events = send("GET", f"/topics/{topic}/partitions/0/records?follow=true")
    assert send("POST", f"/topics/{topic}/records", '{"records":[{"value":"large"}]}' + " " * 15_000_000).status == http.HTTPStatus.OK
    assert any(b"large" in line for line in events)
    assert b"queue_not_found" in send("GET", "/queues/a%2F..%2Fb").read()
