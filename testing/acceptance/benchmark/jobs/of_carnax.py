"""Carnax over HTTP, with `append.durability=quorum`."""

import asyncio
import collections
import json
import re
from collections.abc import Sequence
from typing import Any

from cluster import Cluster, Plan
from harness.process import Process
from harness.servers import HTTP_PORT
from jobs.system import CLIENTS, MESSAGE

RECORDS_PER_APPEND = 100
# For the other build: by default, version 0.6 and older upload most of these appends.
OLD_PLAN = Plan(frontends=1, flags=("--inline-bytes-per-second", "32MiB"))


class Connection:
    """HTTP/1.1 with little CPU time, which the clients share with the servers."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def post(self, path: str, body: object) -> Any:
        reader, writer = self.streams = self.streams or await asyncio.open_connection(self.address, HTTP_PORT)
        data = json.dumps(body)
        writer.write(f"POST {path} HTTP/1.1\r\nhost: carnax\r\ncontent-type: application/json\r\ncontent-length: {len(data)}\r\n\r\n{data}".encode())
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head)
        response = await reader.readexactly(int(length[1])) if length else b""
        assert head.startswith(b"HTTP/1.1 200") and length, head + response
        return json.loads(response)

    def close(self) -> None:
        if self.streams:
            self.streams[1].close()
        self.streams = None


class Carnax:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.servers: Sequence[Process] = cluster.servers
        self.connections = [Connection(cluster.frontends[0].address) for _ in range(CLIENTS)]
        # Otherwise, each acknowledgement is a request of its own.
        self.acknowledges_in_receives = True
        # On a fast machine, the workers exceed the default. The peers have no such limit.
        cluster.frontends[0].call("PATCH", "/v1/cluster/settings", {"settings": {"queue.commands.per.second": "100000"}})

    async def create(self, queue: str, partitions: int = 1, config: dict[str, object] | None = None) -> None:
        # The frontend closes those that were idle during the turns of the other systems.
        for connection in self.connections:
            connection.close()
        self.cluster.create_topic(queue, partitions, "quorum")
        self.cluster.frontends[0].call("PUT", f"/v1/queues/{queue}", {"topics": [queue], "config": config or {}})

    async def append(self, client: int, queue: str, records: int = 1) -> None:
        await self.connections[client].post(f"/v1/topics/{queue}/records", {"records": [{"value": MESSAGE}] * records})

    async def fill(self, queue: str, messages: int) -> None:
        for _ in range(messages // RECORDS_PER_APPEND):
            await self.append(0, queue, RECORDS_PER_APPEND)

    async def drain(self, queue: str, messages: int, workers: int, at_once: int) -> None:
        offsets: list[tuple[int, int]] = []

        async def work(connection: Connection) -> None:
            receipts: list[str] = []
            while received := (await connection.post(f"/v1/queues/{queue}/receive", {"max": at_once, "ack": receipts}))["messages"]:
                offsets.extend((message["partition"], message["offset"]) for message in received)
                receipts = [message["receipt"] for message in received]
                if not self.acknowledges_in_receives:
                    await connection.post(f"/v1/queues/{queue}/settle", {"ack": receipts})
                    receipts = []

        await asyncio.gather(*map(work, self.connections[:workers]))
        counts = collections.Counter(partition for partition, _ in offsets)
        expected = [(partition, offset) for partition in sorted(counts) for offset in range(counts[partition])]
        assert len(offsets) == messages and sorted(offsets) == expected, f"{len(offsets)} deliveries of {messages} messages"
