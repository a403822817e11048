"""Runs the first job of the tutorial in each language, and the recipe for recurring jobs: `jobs.py FOLDER_OF_CARNAX`."""

import json
import pathlib
import re
import sys
import time
from typing import Any

import cargo
from harness.network import Loopback
from harness.page import File, parse
from harness.process import Process
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for

ROOT = pathlib.Path(__file__).resolve().parents[2]
PYTHON = ["env", f"PYTHONPATH={ROOT / 'sdk/python/src'}", sys.executable]
FIRST_JOB_LINES_MAX = 10
MANIFEST = """
package = { edition = "2024" }
bin = [{ name = "first", path = "main.rs" }]
dependencies = { anyhow = "1", carnax = "*", tokio = "1" }
"""


def save_files(page: str, folder: pathlib.Path) -> None:
    for step in parse((ROOT / "docs" / page).read_text()):
        if isinstance(step, File):
            (folder / step.name).write_text(step.text)


def start(cluster: Cluster, name: str, command: list[str], **settings: str) -> Process:
    process = Process(name, pathlib.Path("env"), cluster.folder)
    process.arguments = [f"--chdir={cluster.folder}", *command]
    endpoint = f"http://{cluster.frontends[0].http_address}"
    process.settings = {"CARNAX_ENDPOINT": endpoint, "CARNAX_TOKEN": TOKEN, "PYTHONUNBUFFERED": "1", **settings}
    cluster.clients.append(process)
    process.start()
    return process


def describe(cluster: Cluster, queue: str) -> Any:
    return cluster.frontends[0].call("GET", f"/v1/queues/{queue}")


def check_first_job(cluster: Cluster, source: str, command: list[str]) -> None:
    lines = (cluster.folder / source).read_text().splitlines()
    assert len(lines) <= FIRST_JOB_LINES_MAX, f"{source} has {len(lines)} lines"
    program = start(cluster, source, command)
    wait_for(f"the job of {source}", lambda: program.running() and "hello ada" in program.log.read_text())
    wait_for("its acknowledgement", lambda: describe(cluster, "hello")["totals"]["acknowledged"] == 1)
    program.stop()
    cluster.carnax("queue", "delete", "hello")
    cluster.carnax("topic", "delete", "hello")


def check_first_jobs(cluster: Cluster, programs: pathlib.Path) -> None:
    folder = cluster.folder
    save_files("tutorials/job-queue.md", folder)
    check_first_job(cluster, "first.py", [*PYTHON, "first.py"])

    (folder / "node_modules").mkdir()
    (folder / "node_modules/carnax").symlink_to(ROOT / "sdk/typescript")
    check_first_job(cluster, "first.mjs", ["node", "first.mjs"])

    (folder / "Cargo.toml").write_text(MANIFEST)
    cargo.build("--release --target host", folder, programs)
    check_first_job(cluster, "main.rs", ["target/host/release/first"])


def check_recurring_job(cluster: Cluster) -> None:
    """The period is a second. Each run reports its time, and dies while a file exists."""
    save_files("queues/recurring.md", cluster.folder)
    broken = cluster.folder / "broken"
    (cluster.folder / "reports.py").write_text(
        "import os, carnax\n"
        "def send_report(due):\n"
        "    if os.path.exists('broken'): raise carnax.Reject('broken')\n"
        "    os.write(1, f'sent {due}\\n'.encode())\n"
    )
    workers: list[Process] = []

    def add_worker() -> None:
        workers.append(start(cluster, f"report-{len(workers)}", [*PYTHON, "report.py"], PERIOD="1"))

    def sent() -> list[int]:
        return [int(due) for worker in workers for due in re.findall(r"sent (\d+)", worker.log.read_text())]

    def wait_for_runs(what: str) -> None:
        since = time.time()
        wait_for(what, lambda: sum(due > since for due in sent()) >= 2)

    for _ in range(3):
        add_worker()
    wait_for_runs("runs of three workers")
    broken.touch()
    wait_for("two dead runs", lambda: describe(cluster, "report")["counts"]["dead"] >= 2)
    broken.unlink()
    wait_for_runs("runs after the dead ones")
    cluster.carnax("queue", "redrive", "report")
    wait_for_runs("runs after a redrive")

    cluster.carnax("queue", "pause", "report")
    wait_for("the end of the running jobs", lambda: describe(cluster, "report")["counts"]["leased"] == 0)
    before = sent()
    add_worker()
    wait_for("an overdue run", lambda: describe(cluster, "report").get("oldest_age_ms", 0) > 3_000)
    assert sent() == before, "a stopped job has run"
    cluster.carnax("queue", "resume", "report")
    wait_for_runs("runs after the pause")

    with cluster.frontends[0].open("GET", "/v1/topics/report/records?encoding=json") as lines:
        stored = [json.loads(line)["value"] for line in lines]
    assert len(set(stored)) == len(stored), f"a run was stored twice: {stored}"


def main() -> None:
    programs = pathlib.Path(sys.argv[1]).resolve()
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback()) as cluster:
        cluster.start(store_options=cluster.folder_store())
        check_first_jobs(cluster, programs)
        check_recurring_job(cluster)


if __name__ == "__main__":
    main()
