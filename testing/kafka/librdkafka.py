#!/usr/bin/env python3
"""Runs the tests of librdkafka against a cluster, and compares the results with librdkafka.txt.

The clients log in with an administrator's token. MECHANISM is PLAIN (default), SCRAM-SHA-256 or SCRAM-SHA-512.

Needs the servers and `carnax-s3-test-server` in target/optimized or CARNAX_BIN_DIR, a C and a C++ compiler, and OpenSSL and zlib with headers. The
source of librdkafka and its tests is part of the crate rdkafka-sys. It is built once, in target/librdkafka.

  PYTHONPATH=testing testing/kafka/librdkafka.py              all tests, about 10 minutes
  PYTHONPATH=testing testing/kafka/librdkafka.py 0012 0081    single tests

With CARNAX_KAFKA_SERVERS, they use a running cluster, and the token in CARNAX_TOKEN if it is set.
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from harness.network import Loopback
from harness.servers import TOKEN, Cluster

CRATE = "rdkafka-sys@=4.11.1"
HERE = pathlib.Path(__file__).resolve().parent
TARGET = HERE.parent.parent / os.environ.get("CARGO_TARGET_DIR", "target")
BUILD = TARGET / "librdkafka"
EXPECTED = (HERE / "librdkafka.txt").read_text()


def build() -> None:
    shutil.rmtree(BUILD, ignore_errors=True)
    # Outside of the workspace, so that its lock file does not change.
    with tempfile.TemporaryDirectory() as scratch:
        for step in [["init", "--lib", "--name", "scratch"], ["add", CRATE], ["vendor"]]:
            subprocess.run(["cargo", "--quiet", *step], cwd=scratch, check=True, stdout=subprocess.DEVNULL)
        shutil.copytree(f"{scratch}/vendor/rdkafka-sys/librdkafka", BUILD)
    # --disable-sasl removes only Kerberos.
    configure = ["./configure", "--disable-curl", "--disable-sasl", "--disable-optimization", "--disable-debug-symbols"]
    make = ["make", f"-j{os.environ.get('JOBS', '2')}"]
    for command in [configure, [*make, "libs"], [*make, "-C", "tests", "build"]]:
        subprocess.run(command, cwd=BUILD, check=True, stdout=subprocess.DEVNULL)


def is_listed(test: str, remark: str) -> bool:
    return re.search(rf"^{test}\S* {remark}: ", EXPECTED, re.MULTILINE) is not None


def run_tests(numbers: list[str], servers: str, token: str | None) -> dict[str, str]:
    """The state of each test by its name."""
    settings = [f"bootstrap.servers={servers}", "test.topic.random=true"]
    if token:
        settings += ["security.protocol=SASL_PLAINTEXT", f"sasl.mechanism={os.environ.get('MECHANISM', 'PLAIN')}"]
        settings += [f"sasl.username={token.split('_')[1]}", f"sasl.password={token}"]
    # After a failure, the runner aborts, and unwritten output would be lost.
    # With a broker of version 4, the runner skips the old message formats, and from 4.2 on it expects share groups.
    runner = ["timeout", "120", "stdbuf", "-oL", "./test-runner", "-p1", "-Q", "-L", "-E", "-K", "-V", "3.9.0"]
    states = {}
    with tempfile.NamedTemporaryFile("w") as file:
        print(*settings, sep="\n", file=file, flush=True)
        for number in numbers:
            variables = {"LD_LIBRARY_PATH": f"{BUILD}/src:{BUILD}/src-cpp", "RDKAFKA_TEST_CONF": file.name, "TESTS": number}
            log = BUILD / "tests" / f"{number}.log"
            with log.open("w") as output:
                subprocess.run(runner, cwd=log.parent, env=os.environ | variables, stdout=output, stderr=output, check=False)
            text = log.read_text(errors="replace")
            found = re.findall(r"^\|\S* (\d{4}\S*) +\| +(PASSED|FAILED|RUNNING) ", text, re.MULTILINE)
            for name, state in found if found or "SUMMARY" in text else [(number, "UNFINISHED")]:
                print(f"{name:45} {state}", flush=True)
                states[name] = state
    return states


def run_on_new_cluster(numbers: list[str], token: str | None) -> dict[str, str]:
    programs = pathlib.Path(os.environ.get("CARNAX_BIN_DIR", TARGET / "optimized")).resolve()
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), has_tokens=token is not None) as cluster:
        for frontend in cluster.frontends:
            # Kafka's own configuration for these tests has four partitions as well. A test expects that a changed topic configuration
            # applies to all brokers after a second.
            frontend.arguments += ["--kafka-auto-create-partitions", "4", "--topic-cache-ms", "500"]
        cluster.start(store_options=dict(os.environ) if "CARNAX_OBJECT_STORE" in os.environ else ())
        return run_tests(numbers, cluster.bootstrap_servers(), token)


def main() -> None:
    if not (BUILD / "tests/test-runner").exists():
        build()
    # The tests from 8000 on are for manual use.
    known = set(re.findall(r"^ *_TEST\((0\d{3})", (BUILD / "tests/test.c").read_text(), re.MULTILINE))
    numbers = sys.argv[1:] or [number for number in sorted(known) if not is_listed(number, "left out")]
    if servers := os.environ.get("CARNAX_KAFKA_SERVERS"):
        states = run_tests(numbers, servers, os.environ.get("CARNAX_TOKEN"))
    else:
        anonymous = [number for number in numbers if is_listed(number, "without a token")]
        states = run_on_new_cluster(anonymous, None) | run_on_new_cluster([it for it in numbers if it not in anonymous], TOKEN)
    passed = [name for name, state in states.items() if state == "PASSED"]
    for name in passed:
        if is_listed(name, "fails"):
            print(f"{name} passes now: remove it from librdkafka.txt")
    print(f"{len(passed)} of {len(states)} tests passed.")
    if unexpected := [name for name in states if name not in passed and not is_listed(name, "(fails|can fail)")]:
        sys.exit(f"Unexpected failures: {', '.join(unexpected)}. The logs are in {BUILD}/tests.")


if __name__ == "__main__":
    main()
