#!/usr/bin/env python3
"""Sends the largest allowed Kafka requests of every kind from 20 connections at once, and compares the peak resident
memory of the frontend with the limits in docs/reference/limits.md. Linux only.

    PYTHONPATH=testing testing/memory/memory_kafka.py target/optimized                 all kinds
    PYTHONPATH=testing testing/memory/memory_kafka.py target/debug --only Fetch     those whose name matches

Each kind gets a new frontend. The connections read nothing until the frontend has stopped working on their requests.
"""

import argparse
import contextlib
import gzip
import json
import pathlib
import re
import socket
import struct
import sys
import threading
import time
import urllib.request
import zlib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from harness.servers import ALLOCATOR_SETTINGS, Server, on_folder

MIB = 1024 * 1024
ELEMENTS_MAX = 200_000
REQUEST_BYTES_MAX = 8 * MIB
PARTITIONS_MAX = 10_000

# The default limits that Kafka requests can use, in MiB. Streams and HTTP bodies have others.
RECEIVED, HANDLED, APPENDS, FETCHES, CACHE, FREE_BUFFERS = 64, 256, 256, 256, 256, 32
WITHOUT_RECORDS = RECEIVED + HANDLED
WITH_RECORDS = WITHOUT_RECORDS + APPENDS + FETCHES + CACHE + FREE_BUFFERS

WIDE = b"w" * 249
"""A topic with the longest name and the most partitions."""
FULL = b"full"
"""A topic with more records than a response can have."""
FULL_PARTITIONS = 24
GROUP = b"group"
"""A group with an offset and the longest metadata for some partitions."""
GROUP_PARTITIONS = 200
TOPIC_RESOURCE = b"\x02"


@dataclass(frozen=True)
class Kind:
    name: str
    key: int
    version: int
    body: Callable[[], bytes]
    limit_mib: int = WITHOUT_RECORDS
    flexible: bool = False

    def frame(self) -> bytes:
        request = struct.pack(">hhi", self.key, self.version, 1) + text(b"memory") + b"\0" * self.flexible + self.body()
        return blob(request)


def i16(value: int) -> bytes:
    return struct.pack(">h", value)


def i32(value: int) -> bytes:
    return struct.pack(">i", value)


def i64(value: int) -> bytes:
    return struct.pack(">q", value)


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def text(value: bytes) -> bytes:
    return i16(len(value)) + value


def compact_text(value: bytes) -> bytes:
    return varint(len(value) + 1) + value


def blob(value: bytes) -> bytes:
    return i32(len(value)) + value


def array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return i32(len(listed)) + b"".join(listed)


def compact_array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return varint(len(listed) + 1) + b"".join(listed)


def most(element: Callable[[int], bytes], elements_each: int = 1) -> Iterator[bytes]:
    """As many elements as a request may have."""
    count = min((ELEMENTS_MAX - 10) // elements_each, (REQUEST_BYTES_MAX - 1024) // len(element(0)))
    return map(element, range(count))


def invalid(number: int) -> bytes:
    """A name of its own that is refused without a query, with an error message that is longer than the name."""
    return b"\x01" * 17 + b"%07d" % number


def crc32c(data: bytes) -> int:
    table = []
    for entry in range(256):
        for _ in range(8):
            entry = entry >> 1 ^ (0x82F63B78 if entry & 1 else 0)
        table.append(entry)
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def batch(value_bytes: int) -> bytes:
    record = b"\0\0\0\x01" + varint(2 * value_bytes) + b"x" * value_bytes + b"\0"
    now = i64(int(time.time() * 1000))
    covered = i16(0) + i32(0) + now + now + i64(-1) + i16(-1) + i32(-1) + i32(1) + varint(2 * len(record)) + record
    return i64(0) + blob(i32(-1) + b"\x02" + struct.pack(">I", crc32c(covered)) + covered)


def old_message(value: bytes, codec: int) -> bytes:
    """A message with magic 0."""
    covered = bytes([0, codec]) + i32(-1) + blob(value)
    return i64(0) + blob(struct.pack(">I", zlib.crc32(covered)) + covered)


def old_produce() -> bytes:
    """Version 2, with messages that decompress to more than a request may have."""
    compressed = old_message(gzip.compress(old_message(b"x" * (7 * MIB), 0)), 1)
    return produce(FULL, range(16), compressed).removeprefix(i16(-1))


def old_fetch() -> bytes:
    """Version 2."""
    wanted = array(i32(partition) + i64(0) + i32(16 * MIB) for partition in range(FULL_PARTITIONS))
    return i32(-1) + i32(100) + i32(1) + array([text(FULL) + wanted])


def produce(topic: bytes, partitions: Iterable[int], records: bytes) -> bytes:
    appends = array(i32(partition) + blob(records) for partition in partitions)
    return i16(-1) + i16(-1) + i32(30_000) + array([text(topic) + appends])


def fetch(topic: bytes, partitions: Iterable[int]) -> bytes:
    wanted = array(i32(partition) + i64(0) + i32(16 * MIB) for partition in partitions)
    return i32(-1) + i32(100) + i32(1) + i32(50 * MIB) + b"\0" + array([text(topic) + wanted])


def commit(partitions: Iterable[bytes]) -> bytes:
    return text(GROUP) + i32(-1) + text(b"") + i64(-1) + array([text(WIDE) + array(partitions)])


def by_partition(element: Callable[[int], bytes]) -> bytes:
    return array([text(WIDE) + array(most(element))])


def names(rest: bytes = b"", before: bytes = b"", elements_each: int = 1) -> bytes:
    return array(most(lambda number: before + text(invalid(number)) + rest, elements_each))


def data_kinds() -> list[Kind]:
    every = range(ELEMENTS_MAX - 10)
    return [
        Kind("Produce, large batches", 0, 8, lambda: produce(FULL, range(16), batch(MIB - 100)), WITH_RECORDS),
        Kind("Produce, small batches", 0, 8, lambda: produce(WIDE, range(PARTITIONS_MAX), batch(1)), WITH_RECORDS),
        Kind("Produce, invalid batches", 0, 8, lambda: produce(WIDE, [0] * len(every), b"x" * 70), WITH_RECORDS),
        Kind("Produce, invalid topic", 0, 8, lambda: produce(b"\x01" * 300, every, b"")),
        Kind("Fetch, most records", 1, 4, lambda: fetch(FULL, range(FULL_PARTITIONS)), WITH_RECORDS),
        Kind("Fetch, one partition repeated", 1, 4, lambda: fetch(FULL, [0] * len(every)), WITH_RECORDS),
        Kind("Fetch, most partitions", 1, 4, lambda: fetch(WIDE, every)),
        Kind("Fetch, old format", 1, 2, old_fetch, WITH_RECORDS),
        Kind("Produce, old format", 0, 2, old_produce, WITH_RECORDS),
        Kind("OffsetForLeaderEpoch", 23, 0, lambda: by_partition(lambda number: i32(number) + i32(0))),
        Kind("ListOffsets", 2, 1, lambda: i32(-1) + by_partition(lambda number: i32(number) + i64(-1))),
        Kind("Metadata, one topic repeated", 3, 4, lambda: array(most(lambda _: text(WIDE))) + b"\0"),
        Kind("Metadata, most topics", 3, 4, lambda: names() + b"\0"),
        Kind("Metadata, all topics", 3, 4, lambda: i32(-1) + b"\0"),
        Kind("SaslHandshake", 17, 1, lambda: text(b"x" * 32_767)),
        Kind("ApiVersions", 18, 3, lambda: compact_text(b"x" * (4 * MIB - 512)) * 2 + b"\0", flexible=True),
        Kind("CreateTopics", 19, 2, lambda: names(i32(1) + i16(1) + i32(0) + i32(0)) + i32(1000) + b"\0"),
        Kind("DeleteTopics", 20, 1, lambda: names() + i32(1000)),
        Kind("DeleteRecords", 21, 0, lambda: by_partition(lambda number: i32(number) + i64(-2)) + i32(1000)),
        Kind("DescribeConfigs, most topics", 32, 1, lambda: names(i32(-1), TOPIC_RESOURCE) + b"\0"),
        Kind(
            "DescribeConfigs, one topic repeated",
            32,
            1,
            lambda: array(most(lambda _: TOPIC_RESOURCE + text(FULL) + i32(-1))) + b"\0",
        ),
        Kind("AlterConfigs", 33, 0, lambda: names(i32(0), TOPIC_RESOURCE) + b"\0"),
        Kind("SaslAuthenticate", 36, 0, lambda: blob(b"\0\0" + b"x" * (REQUEST_BYTES_MAX - 1024))),
        Kind("CreatePartitions", 37, 0, lambda: names(i32(2) + i32(-1)) + i32(1000) + b"\0"),
        Kind("IncrementalAlterConfigs", 44, 0, lambda: names(i32(0), TOPIC_RESOURCE) + b"\0"),
    ]


def group_kinds() -> list[Kind]:
    member = text(GROUP) + i32(1) + text(b"member")
    join = text(b"joined") + i32(10_000) + text(b"") + text(b"consumer")
    heartbeat = compact_text(b"joined") + compact_text(b"member") + i32(0) + b"\0\0" + i32(10_000)

    def compact_names() -> bytes:
        return compact_array(most(lambda number: compact_text(invalid(number))))

    def too_long() -> bytes:
        return array(most(lambda number: text(b"%0300d" % number)))

    return [
        Kind("OffsetCommit", 8, 2, lambda: commit(most(lambda number: i32(PARTITIONS_MAX + number) + i64(0) + text(b"")))),
        Kind("OffsetFetch, most partitions", 9, 2, lambda: text(GROUP) + by_partition(i32)),
        Kind("OffsetFetch, one partition repeated", 9, 2, lambda: text(GROUP) + by_partition(lambda _: i32(0))),
        Kind(
            "OffsetFetch, one group repeated",
            9,
            8,
            lambda: compact_array(most(lambda _: compact_text(GROUP) + b"\0\0")) + b"\0\0",
            flexible=True,
        ),
        Kind("FindCoordinator", 10, 4, lambda: b"\0" + compact_names() + b"\0", flexible=True),
        Kind("JoinGroup", 11, 0, lambda: join + names(blob(b"x"))),
        Kind("Heartbeat", 12, 0, lambda: text(GROUP) + i32(1) + text(b"x" * 32_767)),
        Kind("LeaveGroup", 13, 3, lambda: text(b"") + names(i16(-1))),
        Kind("SyncGroup", 14, 0, lambda: member + names(blob(b"x"))),
        Kind("DescribeGroups, one group repeated", 15, 0, lambda: array(most(lambda _: text(GROUP)))),
        Kind("DescribeGroups, most groups", 15, 0, too_long),
        Kind("ListGroups", 16, 4, lambda: compact_names() + b"\0", flexible=True),
        Kind("InitProducerId", 22, 0, lambda: text(b"x" * 32_767) + i32(1000)),
        Kind("DeleteGroups", 42, 0, too_long),
        Kind("OffsetDelete", 47, 0, lambda: text(GROUP) + by_partition(lambda number: i32(PARTITIONS_MAX + number))),
        Kind("ConsumerGroupHeartbeat", 68, 0, lambda: heartbeat + compact_names() + b"\0\x01\0", flexible=True),
        Kind(
            "ConsumerGroupDescribe",
            69,
            0,
            lambda: compact_array(most(lambda _: compact_text(GROUP))) + b"\0\0",
            flexible=True,
        ),
    ]


def call(address: str, frame: bytes, may_read: threading.Event | None = None) -> int:
    """The size of the response; 0 if the frontend has closed the connection."""
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=600) as connection, contextlib.suppress(ConnectionError):
        connection.sendall(frame)
        if may_read is not None:
            may_read.wait()
        with connection.makefile("rb") as stream:
            length = left = int.from_bytes(stream.read(4), "big")
            while left > 0 and (part := stream.read(min(left, MIB))):
                left -= len(part)
            return length if left == 0 else 0
    return 0


def prepare(frontend: Server, address: str) -> None:
    for topic, partitions in [(WIDE, PARTITIONS_MAX), (FULL, FULL_PARTITIONS)]:
        body = json.dumps({"partitions": partitions}).encode()
        url = f"http://{frontend.http_address}/v1/topics/{topic.decode()}"
        request = urllib.request.Request(url, body, {"content-type": "application/json"}, method="PUT")
        urllib.request.urlopen(request, timeout=60).close()
    records = batch(MIB - 100)
    for half in (range(FULL_PARTITIONS // 2), range(FULL_PARTITIONS // 2, FULL_PARTITIONS)):
        assert call(address, blob(struct.pack(">hhi", 0, 8, 1) + text(b"") + produce(FULL, half, records)))
    offsets = commit(i32(partition) + i64(0) + text(b"x" * 4096) for partition in range(GROUP_PARTITIONS))
    assert call(address, blob(struct.pack(">hhi", 8, 2, 1) + text(b"") + offsets))


def status_mib(pid: int, field: str) -> int:
    found = re.search(rf"^{field}:\s+(\d+) kB", pathlib.Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    assert found is not None, "the frontend has exited"
    return int(found[1]) // 1024


def cpu_ticks(pid: int) -> int:
    user, system = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return int(user) + int(system)


def measure(frontend: Server, address: str, kind: Kind, connections: int) -> bool:
    frontend.kill()
    frontend.start()
    frontend.wait_until_ready()
    pid, frame, may_read = frontend.running().pid, kind.frame(), threading.Event()
    idle, started = status_mib(pid, "VmRSS"), time.monotonic()
    with ThreadPoolExecutor(connections) as pool:
        calls = [pool.submit(call, address, frame, may_read) for _ in range(connections)]
        ticks = -2
        while not all(one.done() for one in calls):
            time.sleep(0.3)
            before, ticks = ticks, cpu_ticks(pid)
            if ticks - before < 2:
                may_read.set()
            # Protects the machine.
            if status_mib(pid, "VmHWM") - idle > kind.limit_mib:
                print(f"{kind.name:38} exceeds {kind.limit_mib} MiB", flush=True)
                frontend.kill()
                may_read.set()
                return False
        sizes = [one.result() for one in calls]
    growth, answered = status_mib(pid, "VmHWM") - idle, sum(size > 0 for size in sizes)
    print(
        f"{kind.name:38} {len(frame):9} {max(sizes):9} {answered:8} {idle:5} {growth:6} {kind.limit_mib:5}"
        f" {time.monotonic() - started:7.1f}",
        flush=True,
    )
    return answered > 0 and growth <= kind.limit_mib


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path, help="folder with carnax-frontend and carnax-metadata-node")
    parser.add_argument("--only", default="", help="regular expression for the names of the kinds")
    parser.add_argument("--connections", type=int, default=20)
    arguments = parser.parse_args()
    kinds = [kind for kind in data_kinds() + group_kinds() if re.search(arguments.only, kind.name)]
    if not kinds:
        parser.error(f"no kind matches {arguments.only!r}")
    with on_folder(arguments.programs, 1, "--kafka-session-ms", "3000") as cluster:
        frontend, address = cluster.frontends[0], cluster.bootstrap_servers()
        frontend.settings |= ALLOCATOR_SETTINGS
        prepare(frontend, address)
        print(f"{'kind (sizes in bytes, memory in MiB)':38}   request  response answered  idle growth limit seconds")
        failed = [kind.name for kind in kinds if not measure(frontend, address, kind, arguments.connections)]
    if failed:
        sys.exit(f"Above the limit, or without any response: {'; '.join(failed)}")


if __name__ == "__main__":
    main()
