"""Measures a standby between two stores with the latency of Amazon S3: its age and requests under load, and its memory with two backlogs."""

import argparse
import contextlib
import os
import pathlib
import statistics
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Producer

import regions
from harness.servers import S3_LATENCY
from harness.waiting import DEADLINE_SECONDS, wait_for
from regions import Site, Standby

RECORD_BYTES, PARTITIONS = 10_000, 12
AGE_SECONDS_MAX, MEMORY_MIB_MAX = 30, 512
IDLE_SECONDS, MONTH_SECONDS = 10, 30 * 86_400
# The default prices of the cluster settings. HEAD needs the permission of GET.
DOLLARS = {"s3:PutObject": 5e-6, "s3:ListBucket": 5e-6, "s3:GetObject": 4e-7, "s3:GetLifecycleConfiguration": 4e-7, "s3:DeleteObject": 0}


@contextlib.contextmanager
def following(programs: pathlib.Path) -> Iterator[tuple[Site, Standby]]:
    """All intervals have their defaults, or the values of the manual."""
    with regions.running(programs, 3, S3_LATENCY) as world:
        primary, standby = Site(world, world.east, is_quick=False), Standby(world, world.east, world.west, is_quick=False)
        primary.start()
        primary.set({"backup.heartbeat.ms": "10000"})
        primary.frontend.call("PUT", "/v1/topics/events", {"partitions": PARTITIONS})
        standby.follower.start()
        wait_for("first copy", lambda: standby.follower.metric("carnax_standby_complete"))
        yield primary, standby


def write(primary: Site, megabytes: float, per_second: float, observe: Callable[[], None]) -> float:
    """Returns the seconds until all records were acknowledged."""
    failures: list[object] = []
    settings = {"linger.ms": 50, "enable.idempotence": True, "delivery.report.only.error": True, "queue.buffering.max.kbytes": 200_000}
    producer = Producer(primary.cluster.kafka_settings() | settings | {"on_delivery": lambda error, _: failures.append(error)})
    value, started = os.urandom(RECORD_BYTES), time.monotonic()
    for index in range(round(megabytes * 1e6 / RECORD_BYTES)):
        if index % 100 == 0:
            observe()
            time.sleep(max(0, started + index * RECORD_BYTES / 1e6 / per_second - time.monotonic()))
        while True:
            with contextlib.suppress(BufferError):
                producer.produce("events", value, partition=index % PARTITIONS)
                break
            producer.poll(0.02)
    assert producer.flush(DEADLINE_SECONDS) == 0 and not failures, failures[:1]
    return time.monotonic() - started


def wait_for_copy(standby: Standby, observe: Callable[[], None]) -> None:
    end = time.time()

    def is_copied() -> bool:
        observe()
        # The age is rounded.
        return time.time() - standby.follower.metric("carnax_standby_age_seconds", must_exist=True) > end + 1

    wait_for("copy", is_copied)


def report_requests(title: str, standby: Standby, seconds: float) -> None:
    dollars = 0.0
    for bucket in [standby.primary, standby.own]:
        requests = bucket.take_requests()
        dollars += sum(DOLLARS[action] * count for action, count in requests.items())
        print(f"{title}, requests per second in the {bucket.name}: " + ", ".join(f"{name} {n / seconds:.2f}" for name, n in sorted(requests.items())))
    print(f"{title}: these requests cost {dollars / seconds * MONTH_SECONDS:.2f} dollars a month", flush=True)


def measure_age(programs: pathlib.Path, per_second: float, seconds: int, checks_times: bool) -> None:
    with following(programs) as (primary, standby):
        follower = standby.follower
        ages: dict[int, float] = {}

        def observe() -> None:
            follower.sample_memory()
            if (now := int(time.monotonic() * 2)) not in ages:
                ages[now] = follower.metric("carnax_standby_age_seconds", must_exist=True)

        primary.start_worker()
        # One comparison in these few seconds would count as many.
        wait_for("first comparison", lambda: standby.status().get("compared"))
        for bucket in [standby.primary, standby.own]:
            bucket.take_requests()
        time.sleep(IDLE_SECONDS)
        report_requests("idle", standby, IDLE_SECONDS)
        cpu = follower.cpu_seconds()
        elapsed = write(primary, per_second * seconds, per_second, observe)
        wait_for_copy(standby, observe)
        copied = follower.metric("carnax_standby_copied_bytes_total") / 1e6 / (per_second * seconds)
        print(f"{per_second * seconds / elapsed:.1f} MB/s: age {statistics.median(ages.values()):.0f} s, at most {max(ages.values()):.0f} s")
        print(f"{copied:.2f} bytes copied per byte, {follower.cpu_seconds() - cpu:.1f} s of CPU, peak memory {follower.peak_mib:.0f} MiB")
        report_requests("load", standby, elapsed)

        if checks_times:
            assert elapsed < 1.1 * seconds + 2, f"the primary needed {elapsed:.0f} s for the load of {seconds} s"
            assert max(ages.values()) < AGE_SECONDS_MAX, list(ages.values())


def measure_memory(programs: pathlib.Path, backlogs: list[int]) -> None:
    """No worker merges, so that the follower copies exactly the backlog."""
    with following(programs) as (primary, standby):
        follower = standby.follower
        for megabytes in backlogs:
            follower.stop()
            write(primary, megabytes, float("inf"), lambda: None)
            follower.peak_mib, started = 0, time.monotonic()
            follower.start()
            follower.wait_until_ready()
            wait_for_copy(standby, follower.sample_memory)
            assert follower.metric("carnax_standby_copied_bytes_total") >= megabytes * 1e6
            print(f"backlog of {megabytes} MB: current after {time.monotonic() - started:.0f} s, peak memory {follower.peak_mib:.0f} MiB", flush=True)
            assert follower.peak_mib < MEMORY_MIB_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/optimized")
    parser.add_argument("--rate", type=float, default=15, help="of the load, in MB/s")
    parser.add_argument("--seconds", type=int, default=60, help="duration of the load")
    parser.add_argument("--megabytes", type=int, default=150, help="the smaller backlog; the stores need 22 times as much memory")
    parser.add_argument("--check-times", action="store_true", help="fail if the load or the standby falls behind; for a quiet machine")
    arguments = parser.parse_args()
    measure_age(arguments.programs.resolve(), arguments.rate, arguments.seconds, arguments.check_times)
    measure_memory(arguments.programs.resolve(), [arguments.megabytes, 10 * arguments.megabytes])


if __name__ == "__main__":
    main()
