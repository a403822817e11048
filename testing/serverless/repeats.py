"""Counts the requests that the Rust producer of `carnax produce` repeats. Its endpoint has an address that does not reveal Lambda."""

import contextlib
import subprocess
import time
import uuid
from typing import Any, NamedTuple
from unittest import mock

from harness.servers import TOKEN
from lambda_cluster import LambdaCluster


class Load(NamedTuple):
    name: str
    records: int
    record_bytes: int
    pause_seconds: float


class Count(NamedTuple):
    requests: int
    repeated: int
    request_bytes: int
    seconds: float


def produce(cluster: LambdaCluster, load: Load) -> Count:
    function, topic = cluster.function("http-tokens"), f"/v1/topics/{uuid.uuid4()}"
    cluster.url.call("PUT", topic, {"partitions": 1})
    sequences: list[str] = []
    sizes: list[int] = []
    invoke = function.invoke

    def count(event: dict[str, Any]) -> Any:
        if "carnax-sequence" in event["headers"]:
            sequences.append(event["headers"]["carnax-sequence"])
            sizes.append(int(event["headers"]["content-length"]))
        return invoke(event)

    command = [str(cluster.programs / "carnax"), "produce", topic.rpartition("/")[2]]
    settings = {"CARNAX_ENDPOINT": f"http://{cluster.url.http_address}", "CARNAX_TOKEN": TOKEN}
    started = time.monotonic()
    with mock.patch.object(function, "invoke", count):
        producer = subprocess.Popen(command, env=settings, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert producer.stdin
        # A producer that has ended explains why in its output.
        with contextlib.suppress(BrokenPipeError):
            for number in range(load.records):
                producer.stdin.write(b"%0*d\n" % (load.record_bytes, number))
                producer.stdin.flush()
                time.sleep(load.pause_seconds)
        output, _ = producer.communicate()
    seconds = time.monotonic() - started

    assert producer.returncode == 0, output
    assert cluster.url.call("GET", topic)["partition_offsets"][0]["high_watermark"] == load.records
    return Count(len(sequences), len(sequences) - len(set(sequences)), sum(sizes), seconds)


def check_producer(cluster: LambdaCluster) -> None:
    """The second load would fill a request beyond the limit of Lambda."""
    for load in [Load("steady", 200, 100, 0.005), Load("bulk", 160, 100_000, 0)]:
        count = produce(cluster, load)
        assert count.requests and not count.repeated, (load, count)
