#!/usr/bin/env python3
"""Checks that the largest HTTP requests of every kind stay within the memory that docs/reference/limits.md states.

    PYTHONPATH=testing testing/memory/memory_http.py target/optimized [--only TEXT] [--connections 20]

Each kind gets a new frontend, and is sent from 20 connections at once. The frontend must answer each request with one of
the expected statuses, and its peak resident memory must stay below the documented sum. Needs Linux.
"""

import argparse
import collections
import concurrent.futures
import dataclasses
import gzip
import http.client
import json
import os
import pathlib
import struct
import sys
import threading
import time
from collections.abc import Iterator

from harness.servers import ALLOCATOR_SETTINGS, Server, on_folder

MIB = 1 << 20
BODY_BYTES = 16 * MIB
# The rows of "Memory of a frontend" in docs/reference/limits.md, with default settings and without maintenance.
FIXED_MIB = {
    "program": 64,
    "appends": 256,
    "fetches": 256,
    "streams": 256,
    "partitions": 128,
    "cache": 256,
    "bodies": 32,
    "buffers": 32,
}
CORE_MIB = 256
CORES = 2
OVERLOADED = {429, 503}
BATCHES = "application/vnd.carnax.batches"
NDJSON = "application/x-ndjson"


@dataclasses.dataclass
class Request:
    name: str
    method: str
    path: str
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    # The status if there is enough memory.
    status: int = 200


def crc32c(data: bytes) -> int:
    table = []
    for entry in range(256):
        for _ in range(8):
            entry = entry >> 1 ^ (0x82F63B78 if entry & 1 else 0)
        table.append(entry)
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ table[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    rest, encoded = number * 2, bytearray()
    while rest >= 0x80:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes(encoded) + bytes([rest])


def batch(value: bytes, count: int = 1, *, compressed: bool = False, needs_repair: bool = False) -> bytes:
    """A batch of `count` records with the key `k`."""
    tail = b"\x02k" + varint(len(value)) + value + b"\x00"
    bodies = (b"\x00\x00" + varint(delta + needs_repair) + tail for delta in range(count))
    records = b"".join(varint(len(body)) + body for body in bodies)
    now = time.time_ns() // 1_000_000
    covered = struct.pack(">hiqqqhii", compressed, count - 1, now, now, -1, -1, -1, count)
    covered += gzip.compress(records) if compressed else records
    return struct.pack(">qiibI", 0, len(covered) + 9, -1, 2, crc32c(covered)) + covered


def filled(start: bytes, item: bytes, end: bytes, size: int = BODY_BYTES, count_max: int = BODY_BYTES) -> bytes:
    """As many items as fit, separated by commas."""
    count = min((size - len(start) - len(end)) // (len(item) + 1), count_max)
    return start + b",".join([item] * count) + end


def appends() -> Iterator[Request]:
    topic, partition = "/v1/topics/t/records", "/v1/topics/t/partitions/0/records"
    small = b'"value":"","headers":[' + b",".join([b'["a","b"]'] * 13) + b"]}"
    crowded = b'"value":"","headers":[' + b",".join([b'["a","b"]'] * 1_000) + b"]}"
    large = b'"value":"' + b"x" * 1_000_000 + b'"}'
    for name, fields in [("13 headers", small), ("1,000 headers", crowded), ("1 MB", large)]:
        body = filled(b'{"records":[', b"{" + fields, b"]}", count_max=100_000)
        yield Request(f"JSON, records of {name}", "POST", topic, body)
        atomic = filled(b'{"records":[', b'{"topic":"t",' + fields, b"]}", count_max=100_000)
        yield Request(f"atomic JSON, records of {name}", "POST", "/v1/append", atomic)
    lines = (b"{" + small + b"\n") * 100_000
    yield Request("NDJSON", "POST", topic, lines, {"content-type": NDJSON})
    yield Request("gzip NDJSON", "POST", topic, gzip.compress(lines), {"content-type": NDJSON, "content-encoding": "gzip"})
    yield Request("JSON, 1 MiB of empty records", "POST", topic, filled(b'{"records":[', b'{"value":""}', b"]}", MIB))
    one = filled(b'{"records":[{"value":"","headers":[', b'["a","b"]', b"]}]}")
    yield Request("JSON, one record of headers", "POST", topic, one, status=413)
    conditions = filled(b'{"records":[{"topic":"t","value":""}],"conditions":[', b'{"topic":"t","partition":0}', b"]}")
    yield Request("atomic JSON, conditions", "POST", "/v1/append", conditions, status=422)
    for name, one, count in [
        ("1 MB", batch(b"x" * 1_000_000), 16),
        ("one empty record", batch(b""), BODY_BYTES // 69),
        ("64 MiB after decompression", batch(bytes(64 * MIB - 100), compressed=True), 2),
        ("64 MiB with wrong offsets", batch(bytes(64 * MIB - 100), compressed=True, needs_repair=True), 1),
    ]:
        yield Request(f"batches of {name}", "POST", partition, one * count, {"content-type": BATCHES})
    count = (BODY_BYTES - 100) // 69
    head = json.dumps({"parts": [{"topic": "t", "partition": 0, "bytes": 69 * count}]}).encode()
    envelope = struct.pack(">I", len(head)) + head + batch(b"") * count
    yield Request("atomic batches", "POST", "/v1/append", envelope, {"content-type": "application/vnd.carnax.append"})


def stored() -> dict[str, bytes]:
    """The batches in each partition of the topics that are read."""
    return {
        "plain": batch(bytes(1_000_000)) * 16,
        "tiny": batch(b"") * 100_000,
        "packed": batch(bytes(64 * MIB - 100), compressed=True),
    }


def fetches(topics: list[str]) -> Iterator[Request]:
    for topic in topics:
        path = f"/v1/topics/{topic}/partitions/0/records?max_bytes={BODY_BYTES}"
        for accept in ["application/json", BATCHES, "text/event-stream"]:
            yield Request(f"fetch from {topic}, {accept}", "GET", path, headers={"accept": accept})
        partitions = [{"topic": topic, "partition": partition, "offset": 0} for partition in range(4)]
        body = json.dumps({"partitions": partitions, "max_bytes": BODY_BYTES}).encode()
        yield Request(f"fetch from {topic}, several partitions", "POST", "/v1/fetch", body)
        yield Request(f"lookup by time in {topic}", "GET", f"/v1/topics/{topic}/offsets?at=1")
    partitions = [{"topic": "wide", "partition": partition} for partition in range(1_000)]
    body = json.dumps({"partitions": partitions, "wait_ms": 1_000}).encode()
    yield Request("long poll of 1,000 partitions", "POST", "/v1/fetch", body)


def documents() -> Iterator[Request]:
    yield Request("join a group", "POST", "/v1/groups/g/members", filled(b'{"topics":[', b'"t"', b"]}", MIB), status=422)
    offsets = filled(b'{"offsets":[', b'{"topic":"t","partition":0,"offset":0}', b"]}", MIB)
    yield Request("commit offsets", "POST", "/v1/groups/g/offsets", offsets, status=413)
    config = json.dumps({"partitions": 1, "config": dict.fromkeys(range(90_000), "")}, separators=(",", ":"))
    yield Request("create a topic", "PUT", "/v1/topics/new", config.encode(), status=422)
    yield Request("describe 10,000 partitions", "GET", "/v1/topics/wide")


def send(frontend: Server, request: Request, together: threading.Barrier | None = None) -> int:
    """Returns the status. Responses are read only after all have begun, so that they are in memory at the same time."""
    connection = http.client.HTTPConnection(frontend.http_address, timeout=600)
    try:
        try:
            headers = {"content-type": "application/json", **request.headers}
            connection.request(request.method, request.path, request.body, headers)
            response = connection.getresponse()
        finally:
            if together:
                together.wait()
        if response.getheader("content-type") == "text/event-stream":
            response.read1(MIB)
        else:
            while response.read(MIB):
                pass
        return response.status
    finally:
        connection.close()


def restart(frontend: Server) -> None:
    """Starts a new process on two cores, with the allocator settings of the deployment templates."""
    frontend.kill()
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[:CORES]))
    frontend.prefix = ["taskset", "-c", cores]
    frontend.settings |= ALLOCATOR_SETTINGS
    frontend.start()
    frontend.wait_until_ready()


def peak_mib(frontend: Server) -> int:
    status = pathlib.Path(f"/proc/{frontend.running().pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


def prepare(frontend: Server, topics: dict[str, bytes]) -> None:
    for topic, count in {"t": 4, "wide": 10_000, **dict.fromkeys(topics, 4)}.items():
        status = send(frontend, Request("", "PUT", f"/v1/topics/{topic}", json.dumps({"partitions": count}).encode()))
        assert status == 201, f"failed to create {topic}: {status}"
    for topic, batches in topics.items():
        for partition in range(4):
            path = f"/v1/topics/{topic}/partitions/{partition}/records"
            status = send(frontend, Request("", "POST", path, batches, {"content-type": BATCHES}))
            assert status == 200, f"failed to append to {topic}: {status}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path, help="the folder with the servers")
    parser.add_argument("--only", default="", help="run only the kinds whose names contain this text")
    parser.add_argument("--connections", type=int, default=20)
    arguments = parser.parse_args()
    limit = sum(FIXED_MIB.values()) + CORES * CORE_MIB
    topics = stored()
    requests = [kind for kind in [*appends(), *fetches(list(topics)), *documents()] if arguments.only in kind.name]
    failed = not requests
    with on_folder(arguments.programs, 1, "--roles", "serve", "--upload-deadline-ms", "120000") as cluster:
        frontend = cluster.frontends[0]
        restart(frontend)
        prepare(frontend, topics)
        print(f"| request | peak, limit {limit} MiB | statuses |\n|---|---|---|")
        for request in requests:
            restart(frontend)
            together = threading.Barrier(arguments.connections)
            with concurrent.futures.ThreadPoolExecutor(arguments.connections) as threads:
                sent = [threads.submit(send, frontend, request, together) for _ in range(arguments.connections)]
            statuses = collections.Counter(future.result() for future in sent)
            peak = peak_mib(frontend)
            is_good = peak <= limit and request.status in statuses and statuses.keys() <= {request.status, *OVERLOADED}
            failed |= not is_good
            counts = ", ".join(f"{count} times {status}" for status, count in sorted(statuses.items()))
            print(f"| {request.name} | {peak} MiB | {counts} |{'' if is_good else ' FAILED'}", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
