"""Tests a cluster with the Kafka clients that install.sh has installed and build.sh has compiled. testing/kafka/run.sh runs all three."""

import argparse
import contextlib
import dataclasses
import gzip
import itertools
import pathlib

from clients import ALL_CLIENTS, CLIENTS, CODECS, JAVA_3, JAVA_4, LIBRDKAFKA, Client
from differences import SCENARIOS, check_manual
from exchange import exchange, wrong_token
from harness.network import Loopback
from harness.servers import Cluster, running
from java_checks import debezium, java_checks
from report import Report
from restarts import RESTARTED, restarts
from share import JAVA_WORKER, share
from stage import Stage
from zones import MECHANISMS, secure

TESTS = ["exchange", "tokens", "java", "connect", "share", "restarts", "debezium"]
SHORT_TESTS = TESTS[: TESTS.index("restarts")]
SHORT_JAVA_CHECKS = "^(client|admin)/|/commit-and-resume|pattern-and|server-side|name-with"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="the folder with the servers")
    parser.add_argument("--long", action="store_true", help="all tests and more records; every client must be installed")
    parser.add_argument("--test", action="append", choices=[*TESTS, *SCENARIOS], help="run only these tests")
    parser.add_argument("--client", default="", metavar="PREFIX", help="use only the clients whose names start with this")
    parser.add_argument("--file", help="values for the exchange, one per line, optionally compressed with gzip")
    parser.add_argument("--records", type=int, help="records of each client in each round of the exchange")
    arguments = parser.parse_args()
    if not any(client.name.startswith(arguments.client) for client in ALL_CLIENTS):
        parser.error(f"unknown client {arguments.client!r}: expected the start of {', '.join(client.name for client in ALL_CLIENTS)}")

    missing = " ".join(client.name for client in ALL_CLIENTS if not client.is_installed())
    if missing:
        assert not arguments.long, f"not installed: {missing}"
        print(f"left out: {missing} (they could not be installed)")
    check_manual()
    report = Report()
    tests = arguments.test or ([*SCENARIOS, *TESTS] if arguments.long else SHORT_TESTS)
    for name in (test for test in tests if test in SCENARIOS and LIBRDKAFKA.is_installed()):
        print(f"{name}:", flush=True)
        SCENARIOS[name](Stage(arguments.programs, report, select(ALL_CLIENTS, arguments.client), arguments.long))
    with contextlib.ExitStack() as cleanup:
        if tests := [test for test in tests if test in TESTS]:
            cluster = cleanup.enter_context(running(arguments.programs, arguments.programs / "carnax-s3-test-server", Loopback(), secure))
        for test in tests:
            run(test, cluster, report, arguments)
        print(f"clients: {report.passed} passed, {report.failed} failed, {report.skipped} skipped", flush=True)
        if report.failed:
            raise SystemExit(1)


def select(clients: list[Client], prefix: str) -> list[Client]:
    return [client for client in clients if client.is_installed() and client.name.startswith(prefix)]


def run(test: str, cluster: Cluster, report: Report, arguments: argparse.Namespace) -> None:
    def selected(clients: list[Client]) -> list[Client]:
        return select(clients, arguments.client)

    match test:
        case "exchange":
            # Java takes long to start, and its checks have all codecs.
            clients = [dataclasses.replace(one, codecs=CODECS[:2]) if one.parts == ["java"] and not arguments.long else one for one in CLIENTS]
            exchange(cluster, report, selected(clients), values(arguments.file, arguments.records or (2_000 if arguments.long else 50)))
        case "tokens":
            for mechanism in MECHANISMS if arguments.long else MECHANISMS[:2]:
                wrong_token(cluster, report, selected(CLIENTS), mechanism)
        case "java":
            for client in selected([JAVA_3, JAVA_4]):
                java_checks(cluster, report, client.name.removeprefix("java-"), "^(?!connect/)" if arguments.long else SHORT_JAVA_CHECKS)
        case "connect" if selected([JAVA_3]):
            java_checks(cluster, report, "3.9", "^connect/(files|exactly)" if arguments.long else "^connect/files")
        case "share":
            share(cluster, report, selected([JAVA_WORKER, LIBRDKAFKA]))
            if selected([JAVA_4]):
                java_checks(cluster, report, "4.3", "^share/", main="ShareChecks")
        case "restarts":
            restarts(cluster, report, selected(RESTARTED), 3 if arguments.long else 1)
        case "debezium" if selected([JAVA_3]):
            debezium(cluster, report)


def values(file: str | None, count: int) -> list[str]:
    if file is None:
        return [f"{number}." * 20 for number in range(count)]
    with (gzip.open if file.endswith(".gz") else open)(file, "rt", encoding="utf-8") as lines:
        return [line.rstrip("\n") for line in itertools.islice(lines, count)]


if __name__ == "__main__":
    main()
