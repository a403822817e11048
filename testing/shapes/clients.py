"""Short-lived clients: runs of `carnax produce`, and what they leave in the state of the cluster."""

import math
import time

from load import Load
from measurement import Run
from records import append, read_numbers, value

VALUE_BYTES = 100
# Every tenth run needs several requests. The others have one line.
LONG_RUN_LINES = 30_000
# The part of a limit that one token gets.
TOKEN_SHARE = 0.8
PRODUCERS = "carnax_metadata_producers"
PATIENCE_SECONDS = 300


def lasting_rate(run: Run, started: float) -> float:
    """The runs per second that never reach `producer.max`. A producer that outlasts the patience is assumed to stay for its whole window."""
    settings = run.call("GET", "cluster/settings")["settings"]
    left = remembered = run.node.metric(PRODUCERS, must_exist=True)
    deadline = time.monotonic() + PATIENCE_SECONDS
    while left and time.monotonic() < deadline:
        time.sleep(5)
        # The state forgets only while entries are applied.
        append(run, "bystander", [{"value": "tick"}])
        left = run.node.metric(PRODUCERS)
    producer_seconds = (remembered - left) * (time.monotonic() - started) + left * int(settings["producer.window.ms"]) / 1_000
    return TOKEN_SHARE * int(settings["producer.max"]) * run.size / producer_seconds if remembered else math.inf


def produce(run: Run) -> None:
    run.start(None)
    run.create_topic("events", 1)
    file, written = run.cluster.folder / "lines", 0
    started = time.monotonic()
    with run.measure():
        for number in range(run.size):
            run.check()
            lines = LONG_RUN_LINES if number % 10 == 0 else 1
            file.write_text("".join(f"{value(line, VALUE_BYTES)}\n" for line in range(written, written + lines)))
            run.cluster.carnax("produce", "events", "--file", str(file))
            written += lines
            run.result.units += 1
    run.note("lasting runs per second", lasting_rate(run, started))
    assert read_numbers(run, "events", 0) == list(range(written))


LOADS = [Load("clients-produce", produce, "run", ("skewed",), size=20, at_least={"lasting runs per second": 20})]
