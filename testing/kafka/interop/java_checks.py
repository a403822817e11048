"""Runs the checks in java/, and the PostgreSQL server that Debezium reads."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Any

from clients import java
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for
from report import Report
from zones import login

POSTGRES_PORT = 11543
# The checks mostly wait for rebalances.
THREADS = 6


def java_checks(cluster: Cluster, report: Report, version: str, names: str, variables: dict[str, str] | None = None, main: str = "Checks") -> None:
    """Runs the checks whose names match a regular expression."""
    environment = {**os.environ, **login(cluster, TOKEN), "CONNECT_HOST": cluster.store.address, **(variables or {})}
    with (cluster.folder / f"java-{version}-checks.log").open("a") as log:
        command = [*java(version, main), names, str(THREADS)]
        result = subprocess.run(command, cwd=cluster.folder, env=environment, stdout=subprocess.PIPE, stderr=log, text=True, check=False)
    lines = result.stdout.splitlines()
    passed, skipped, failed = (sum(line.startswith(word) for line in lines) for word in ["ok", "skip", "FAIL"])
    for line in lines:
        if not line.startswith("ok"):
            print(line)
    print(f"{'FAIL' if result.returncode else 'ok  '} Java {version}, checks that match '{names}': {passed} of {passed + failed}", flush=True)
    report.passed += passed
    report.skipped += skipped
    report.failed += max(failed, result.returncode != 0)


def debezium(cluster: Cluster, report: Report) -> None:
    host = cluster.store.address
    with postgres(host, cluster.folder / "postgres.log"):
        java_checks(cluster, report, "3.9", "^connect/debezium", {"POSTGRES_HOST": host, "POSTGRES_PORT": str(POSTGRES_PORT)})


@contextlib.contextmanager
def postgres(host: str, log_file: pathlib.Path) -> Iterator[None]:
    # Debian does not put the programs of the server on the path.
    initdb = next(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb"), None) or shutil.which("initdb")
    assert initdb is not None, "Debezium needs a PostgreSQL server: install the package postgresql"
    programs = pathlib.Path(initdb).resolve().parent
    with tempfile.TemporaryDirectory() as folder, log_file.open("w") as log:
        options: dict[str, Any] = {"cwd": folder, "stdout": log, "stderr": log}
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            options["user"] = "nobody"
            shutil.chown(folder, "nobody")
        subprocess.run([initdb, "--username=postgres", "--auth=trust", "--no-sync", "--no-locale", "--encoding=UTF8", "data"], check=True, **options)
        settings = ["--wal_level=logical", f"--listen_addresses={host}", f"--port={POSTGRES_PORT}", "--unix_socket_directories="]
        with subprocess.Popen([programs / "postgres", "-D", "data", *settings], **options) as server:
            try:
                wait_for("start of PostgreSQL", lambda: "ready to accept connections" in log_file.read_text())
                yield
            finally:
                server.send_signal(signal.SIGQUIT)
