"""NATS JetStream with `sync_interval: always`, and pull consumers."""

import asyncio
import contextlib
import json
import pathlib
from collections.abc import AsyncIterator, Sequence

import nats
from nats.js import JetStreamContext
from nats.js.api import ConsumerConfig

from harness.network import Loopback
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS, wait_for
from jobs.system import CLIENTS, MESSAGE

CLIENT_PORT, ROUTE_PORT = 11422, 11622
CONSUMER = "workers"


class Nats:
    def __init__(self, servers: Sequence[Process], clients: list[JetStreamContext]) -> None:
        self.servers, self.clients = servers, clients

    async def create(self, queue: str) -> None:
        await self.clients[0].add_stream(name=queue, subjects=[queue], num_replicas=3)
        await self.clients[0].add_consumer(queue, ConsumerConfig(durable_name=CONSUMER))

    async def append(self, client: int, queue: str) -> None:
        await self.clients[client].publish(queue, MESSAGE.encode())

    async def fill(self, queue: str, messages: int) -> None:
        for first in range(0, messages, 500):
            await asyncio.gather(*(self.append(number % CLIENTS, queue) for number in range(first, min(first + 500, messages))))

    async def drain(self, queue: str, messages: int, workers: int, at_once: int) -> None:
        async def work(client: JetStreamContext) -> None:
            subscription, left = await client.pull_subscribe_bind(CONSUMER, queue), messages // workers
            while left:
                *others, last = await subscription.fetch(min(at_once, left), timeout=DEADLINE_SECONDS)
                for message in others:
                    await message.ack()
                await last.ack_sync(DEADLINE_SECONDS)
                left -= len(others) + 1

        await asyncio.gather(*map(work, self.clients[:workers]))


@contextlib.asynccontextmanager
async def running(program: pathlib.Path, folder: pathlib.Path) -> AsyncIterator[Nats]:
    hosts = [Loopback().add("nats") for _ in range(3)]
    servers = [Process(f"nats-{number}", program, folder) for number in range(3)]
    async with contextlib.AsyncExitStack() as cleanup:
        for host, server in zip(hosts, servers, strict=True):
            settings = {
                "server_name": server.name,
                "listen": f"{host}:{CLIENT_PORT}",
                "jetstream": {"store_dir": str(folder / server.name), "sync_interval": "always"},
                "cluster": {"name": "jobs", "listen": f"{host}:{ROUTE_PORT}", "routes": [f"nats://{other}:{ROUTE_PORT}" for other in hosts]},
            }
            file = folder / f"{server.name}.conf"
            file.write_text(json.dumps(settings, indent=1))
            server.arguments = ["--config", str(file)]
            server.start()
            cleanup.callback(server.kill)
        wait_for("leader of NATS", lambda: all(server.running() and "metadata leader" in server.log.read_text() for server in servers))
        connections = [await nats.connect(f"nats://{hosts[0]}:{CLIENT_PORT}") for _ in range(CLIENTS)]
        for connection in connections:
            cleanup.push_async_callback(connection.close)
        yield Nats(servers, [connection.jetstream(timeout=DEADLINE_SECONDS) for connection in connections])
