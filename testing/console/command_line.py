"""What the command line shows to people: no control characters in a terminal, and no secrets or records in a report."""

import contextlib
import json
import os
import pathlib
import pty
import secrets
import subprocess
import urllib.parse
from typing import Any

import shop
from harness.network import Loopback
from harness.servers import TOKEN, Cluster
from harness.terminal import without_waits
from harness.waiting import wait_for

Variables = dict[str, str] | None
Result = subprocess.CompletedProcess[bytes]

CONTROLS = "\x1b[2J\x9b\u202e\r"


def run(programs: pathlib.Path) -> None:
    with contextlib.ExitStack() as cleanup:
        source, cluster = (cleanup.enter_context(Cluster(programs, programs / "carnax-s3-test-server", Loopback(), 1, nodes=1)) for _ in range(2))
        source.frontends[0].timeout = cluster.frontends[0].timeout = 60
        source.start(store_options=source.folder_store())
        cluster.frontends[0].arguments += ["--mirror-sources", str(cluster.folder)]
        cluster.start(store_options=cluster.folder_store())

        read_in_a_terminal(cluster)
        read_token_files(cluster)
        write_reports(cluster, source)


def carnax(cluster: Cluster, *arguments: str, output: int = subprocess.PIPE, variables: Variables = None) -> Result:
    settings = {"CARNAX_ENDPOINT": f"http://{cluster.frontends[0].http_address}", "CARNAX_TOKEN": TOKEN, **(variables or {})}
    return subprocess.run([cluster.programs / "carnax", *arguments], env=settings, stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def in_a_terminal(cluster: Cluster, *arguments: str) -> str:
    """The output must fit into the buffer of the terminal."""
    screen, device = pty.openpty()
    carnax(cluster, *arguments, output=device)
    os.close(device)

    shown = b""
    with open(screen, "rb", buffering=0) as file, contextlib.suppress(OSError):
        while part := file.read(4_096):
            shown += part
    return shown.decode().replace("\r\n", "\n")


def read_in_a_terminal(cluster: Cluster) -> None:
    frontend = cluster.frontends[0]
    text = f"a{CONTROLS}b"
    group = "a\u202eb"
    frontend.call("PUT", "/v1/topics/notes", {"partitions": 1})
    frontend.call("POST", "/v1/topics/notes/records", {"records": [{"key": text, "value": text}]})
    offsets = [{"topic": "notes", "partition": 0, "offset": 0}]
    frontend.call("POST", f"/v1/groups/{urllib.parse.quote(group)}/offsets", {"offsets": offsets})

    consume = ["consume", "notes", "--from", "earliest", "--max-records", "1"]
    for arguments in [
        [*consume, "--key-separator", ":"],
        [*consume, "--output", "csv"],
        [*consume, "--output", "json"],
        ["group", "list"],
        ["group", "list", "--output", "json"],
        ["group", "describe", group],
        ["group", "describe", f"{group}-missing"],
    ]:
        shown = in_a_terminal(cluster, *arguments)
        assert "202e" in shown and not set(shown) & set("\x1b\x9b\u202e\r"), (arguments, shown)

    assert json.loads(without_waits(in_a_terminal(cluster, *consume, "--output", "json")))["value"] == text
    assert carnax(cluster, *consume).stdout.decode() == f"{text}\n"
    assert group in carnax(cluster, "group", "list").stdout.decode()


def read_token_files(cluster: Cluster) -> None:
    file = cluster.folder / "token"
    for encoding in ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"]:
        file.write_bytes(f"{TOKEN}\r\n".encode(encoding))
        for arguments in [["--token-file", str(file), "topic", "list"], ["token", "explain", "--file", str(file)]]:
            result = carnax(cluster, *arguments)
            assert result.returncode == 0, (encoding, result)


def write_reports(cluster: Cluster, source: Cluster) -> None:
    planted = plant(cluster, source)
    password = secrets.token_hex(8)
    file = cluster.folder / "report.json"

    def report(*arguments: str, timeout: str = "2", **variables: str) -> Any:
        file.unlink(missing_ok=True)
        variables |= {"AWS_SECRET_ACCESS_KEY": password, "DATABASE_URL": f"postgres://ada:{password}@db"}
        result = carnax(cluster, "--timeout", timeout, "doctor", "--report", str(file), *arguments, variables=variables)
        text = file.read_text()
        assert not [secret for secret in [*planted, password] if secret in text], text
        assert result.returncode != 0, result
        return json.loads(text)

    whole = report("--production", timeout="20")
    assert whole["status"]["frontend_version"] == whole["command_line"]["version"] == whole["frontends"][0]["version"]
    assert any("ledger" in reason for reason in whole["status"]["reasons"])
    assert {"metadata quorum", "table ledger"} <= {finding["check"] for finding in whole["checks"]}
    assert whole["settings"]["health.overdue.ms"] == "1000"
    assert whole["activity"]["features"]["append"]["requests"] > 0
    assert any(sample.startswith("carnax_frontend_store_requests_total") for sample in whole["frontends"][0]["metrics"])

    address = cluster.frontends[0].http_address
    for endpoint in [f"http://ada:{password}@{address}", f"http://ada:my {password}@{address}", f"http://{address}/?signature={password}"]:
        assert address in report("--production", CARNAX_ENDPOINT=endpoint)["frontends"][0]["endpoint"]
    # The token is given in place of the name of its file.
    assert "cannot read token file" in report("--token-file", TOKEN, CARNAX_TOKEN="")["error"]

    cluster.nodes[0].kill()
    without_nodes = report()
    assert without_nodes["status"]["error"] and not all(finding["ok"] for finding in without_nodes["checks"])
    cluster.frontends[0].kill()
    assert report()["frontends"][0]["metrics"]["error"]
    assert carnax(cluster, "--timeout", "1", "cluster", "status", "--check").returncode == 3


def plant(cluster: Cluster, source: Cluster) -> list[str]:
    """Returns the secrets and the records, which are in a mirror that fails and in tables that fail on them."""
    frontend = cluster.frontends[0]
    record = f"record-{secrets.token_hex(8)}"
    password = f"password-{secrets.token_hex(8)}"
    source.frontends[0].call("PUT", "/v1/topics/old", {"partitions": 1})
    source.frontends[0].call("POST", "/v1/topics/old/records", {"records": [{"key": record, "value": record}]})

    properties = "".join(f"{name}={value}\n" for name, value in source.kafka_settings().items())
    (cluster.folder / "old.properties").write_text(properties)
    cluster.carnax("mirror", "create", "old", "--topics", "old")
    wait_for("the copy", lambda: record in cluster.attempt("consume", "old", "--from", "earliest", "--max-records", "1").stdout)
    (cluster.folder / "old.properties").write_text(properties.replace(TOKEN, password))
    cluster.attempt("mirror", "check", "old", "--topics", "old")

    frontend.call("PUT", "/v1/topics/payments", {"config": {"table.mode": "columns", "table.types": "amount:int", "table.interval.ms": 1_000}})
    frontend.call("POST", "/v1/topics/payments/records?encoding=json", {"records": [{"key": record, "value": {"amount": record}}] * 200})
    frontend.call("GET", f"/v1/topics/payments/records?key={record}")
    shop.stop_a_table(frontend, record)
    wait_for("the stopped table", lambda: "has been stopped" in str(frontend.call("GET", "/v1/cluster")["reasons"]))
    return [record, password, TOKEN.rpartition("_")[2]]
