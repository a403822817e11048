#!/usr/bin/env python3
"""Sends ordinary and odd requests to Carnax, and compares its answers with the recorded answers of Apache Kafka.

    export PYTHONPATH=testing
    testing/kafka/reference/compare.py                   starts `carnax dev` of the debug build, and compares
    testing/kafka/reference/compare.py --only fetch/     the scenarios whose name matches
    testing/kafka/reference/compare.py record BOOTSTRAP --broker 'Apache Kafka 4.2.1'     replaces the answers

`scenarios/` has the requests, `answers/` has Kafka's answers, and `differences.py` lists where Carnax differs on purpose. Any other
difference fails, and so does a listed one that no longer occurs. Needs the Python package kafka-python with its codecs.

`record` needs a single broker with the default settings, except for those in `broker.properties`. It leaves its topics and groups there.
Two modules are only recorded with `--only`: `old_versions/` needs Kafka 3, and `login/` needs a port with SASL_PLAINTEXT, on which
the user of `session.py` can log in with PLAIN and both SCRAM mechanisms.
"""

import argparse
import contextlib
import functools
import importlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from differences import ABSENT, DIFFERENCES
from harness.kafka_protocol import Message
from session import PASSWORD, SCENARIOS, Session

FOLDER = pathlib.Path(__file__).resolve().parent
LOGIN, OLD_VERSIONS = "login/", "old_versions/"


def main() -> int:
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", FOLDER.parents[2] / "target"))
    programs = pathlib.Path(os.environ.get("CARNAX_BIN_DIR", target / "debug"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", nargs="?", choices=["check", "record"], default="check")
    parser.add_argument("bootstrap", nargs="?", help="the address of the broker to record")
    parser.add_argument("--broker", help="the name and version of the recorded broker")
    parser.add_argument("--carnax", type=pathlib.Path, default=programs / "carnax", help="the program to start")
    parser.add_argument("--only", default="", metavar="REGEX", help="select scenarios by name")
    options = parser.parse_args()
    recording = options.mode == "record"
    if not recording == bool(options.bootstrap) == bool(options.broker):
        parser.error("record, BOOTSTRAP and --broker belong together")

    for module in sorted(FOLDER.glob("scenarios/[a-z]*.py")):
        importlib.import_module(f"scenarios.{module.stem}")
    names = [name for name in SCENARIOS if re.search(options.only, name)]
    if recording and not options.only:
        names = [name for name in names if not name.startswith((LOGIN, OLD_VERSIONS))]
    if not names:
        parser.error("no scenario matches")
    with contextlib.ExitStack() as servers, ThreadPoolExecutor(12) as pool:
        address = functools.cache(lambda login: options.bootstrap or servers.enter_context(carnax(options.carnax, login)))
        runs = {name: pool.submit(run, name, address(name.startswith(LOGIN)), recording) for name in names}
    results = {name: each.result() for name, each in runs.items()}
    stopped = {name: reason for name, (_, reason) in results.items() if reason}
    failures = [f"{name} has stopped: {reason}" for name, reason in stopped.items()]
    answers = {name: steps for name, (steps, _) in results.items()}
    if not recording:
        failures += check(answers, set(stopped), complete=len(names) == len(SCENARIOS) and not stopped)
    elif not failures:
        record(answers, options.broker)
    print(*failures, f"{sum(map(len, answers.values()))} requests in {len(names)} scenarios, {len(failures)} failures", sep="\n")
    return 1 if failures else 0


@contextlib.contextmanager
def carnax(program: pathlib.Path, login: bool) -> Iterator[str]:
    """Yields the Kafka address of a new server."""
    with tempfile.TemporaryDirectory() as folder:
        command = [str(program), "dev", "--dir", folder, "--listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0"]
        settings = {"CARNAX_ACCESS": "tokens", "CARNAX_ADMIN_TOKEN": PASSWORD} if login else {}
        server = subprocess.Popen(command, env=settings, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        with server, ThreadPoolExecutor(1) as reader:
            try:
                assert server.stderr is not None
                log = ""
                while not (found := re.search(r"bootstrap\.servers=(\S+)", log)):
                    line = server.stderr.readline()
                    assert line, f"carnax dev has exited:\n{log}"
                    log += line
                rest = reader.submit(server.stderr.read)
                yield found[1]
            finally:
                server.kill()
        assert "panicked" not in rest.result(), rest.result()


def run(name: str, address: str, recording: bool) -> tuple[Message, str | None]:
    """Returns the answers of a scenario, and the reason if it has stopped early."""
    with contextlib.closing(Session(address, recording)) as session:
        try:
            if not name.startswith(LOGIN):
                session.find_broker()
            SCENARIOS[name](session)
        except Exception:
            return session.answers, traceback.format_exc()
    return session.answers, None


def recorded() -> dict[str, Message]:
    return {name: scenario for path in sorted(FOLDER.glob("answers/*.json")) for name, scenario in json.loads(path.read_text()).items()}


def record(answers: dict[str, Message], broker: str) -> None:
    """Writes a file for each module of scenarios, with a line for each answer."""
    scenarios: dict[str, Message] = recorded() | {name: {"broker": broker, "answers": steps} for name, steps in answers.items()}
    files: dict[str, list[str]] = {}
    for name in filter(scenarios.__contains__, SCENARIOS):
        steps = scenarios[name]["answers"].items()
        lines = ",\n".join(f"  {json.dumps(step)}: {json.dumps(answer, separators=(',', ':'))}" for step, answer in steps)
        text = f'"{name}": {{"broker": {json.dumps(scenarios[name]["broker"])}, "answers": {{\n{lines}\n}}}}'
        files.setdefault(name.split("/")[0], []).append(text)
    for module, parts in files.items():
        (FOLDER / "answers" / f"{module}.json").write_text("{\n" + ",\n".join(parts) + "\n}\n")


def check(answers: dict[str, Message], stopped: set[str], complete: bool) -> list[str]:
    reference = recorded()
    deliberate = [each for groups in DIFFERENCES.values() for group in groups for each in group]
    unused, failures = list(deliberate), []
    for name, steps in answers.items():
        expected = reference.get(name, {}).get("answers", {})
        for step in steps if name in stopped else expected | steps:
            for path, kafka, actual in differences(expected.get(step, ABSENT), steps.get(step, ABSENT)):
                where = f"{name}: {step}"
                listed = [each for each in deliberate if each.matches(where, path, actual)]
                unused = [each for each in unused if each not in listed]
                if not listed:
                    failures.append(f"{where}: {json.dumps(path)[1:-1]}: Kafka {json.dumps(kafka)}, Carnax {json.dumps(actual)}")
    return failures + [f"listed in differences.py, but not found: {each}" for each in unused if complete]


def differences(kafka: Any, actual: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yields paths with both values. If the errors of an element differ, its other fields are not compared."""
    if isinstance(kafka, list) and isinstance(actual, list) and len(kafka) == len(actual) == 1 and isinstance(kafka[0], dict):
        kafka, actual = kafka[0], actual[0]
    if isinstance(kafka, dict) and isinstance(actual, dict):
        outcomes = [name for name in ["connection", "error_code"] if kafka.get(name) != actual.get(name)]
        for name in outcomes[:1] or kafka | actual:
            yield from differences(kafka.get(name, ABSENT), actual.get(name, ABSENT), f"{path}/{name}")
    elif kafka != actual:
        yield path, kafka, actual


if __name__ == "__main__":
    sys.exit(main())
