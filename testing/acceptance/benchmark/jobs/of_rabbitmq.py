"""RabbitMQ with quorum queues and publisher confirms. It pushes messages, and its client does not wait for acknowledgements."""

import asyncio
import contextlib
import os
import pathlib
import signal
from collections.abc import AsyncIterator, Sequence

import aio_pika
from aio_pika.abc import AbstractChannel, AbstractIncomingMessage

from harness.process import Process
from harness.waiting import wait_for
from jobs.system import CLIENTS, MESSAGE

# Erlang finds its nodes by name, so they share an address. Each one adds its number to the ports.
MAPPER_PORT, CLIENT_PORT, NODE_PORT = 11369, 11370, 11380
NODES = [f"rabbitmq-{number}@localhost" for number in range(3)]


class RabbitMq:
    def __init__(self, servers: Sequence[Process], channels: list[AbstractChannel], folder: pathlib.Path) -> None:
        self.servers, self.channels, self.folder = servers, channels, folder

    async def create(self, queue: str) -> None:
        def replicas() -> int:
            return len(list(self.folder.glob("data/*/quorum/*/*/config")))

        before = replicas()
        await self.channels[0].declare_queue(queue, durable=True, arguments={"x-queue-type": "quorum"})
        wait_for("three replicas", lambda: replicas() == before + 3)

    async def append(self, client: int, queue: str) -> None:
        message = aio_pika.Message(MESSAGE.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
        await self.channels[client].default_exchange.publish(message, queue)

    async def fill(self, queue: str, messages: int) -> None:
        for first in range(0, messages, 500):
            await asyncio.gather(*(self.append(number % CLIENTS, queue) for number in range(first, min(first + 500, messages))))

    async def drain(self, queue: str, messages: int, workers: int, at_once: int) -> None:
        acknowledged: list[None] = []
        is_empty = asyncio.Event()

        async def handle(message: AbstractIncomingMessage) -> None:
            await message.ack()
            acknowledged.append(None)
            if len(acknowledged) == messages:
                is_empty.set()

        for channel in self.channels[:workers]:
            await channel.set_qos(at_once)
            await (await channel.get_queue(queue)).consume(handle)
        await is_empty.wait()


@contextlib.asynccontextmanager
async def running(programs: pathlib.Path, folder: pathlib.Path) -> AsyncIterator[RabbitMq]:
    (folder / "plugins").write_text("[].")
    shared = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "HOME": str(folder),
        "LANG": "C.UTF-8",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(MAPPER_PORT),
        "RABBITMQ_MNESIA_BASE": str(folder / "data"),
        "RABBITMQ_LOG_BASE": str(folder),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "plugins"),
        # Otherwise, idle threads spin, which would count as CPU time.
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
    }
    mapper = Process("epmd", programs / "epmd", folder)
    servers = [Process(node, programs / "rabbitmq-server", folder) for node in NODES]
    async with contextlib.AsyncExitStack() as cleanup:
        mapper.settings = shared
        mapper.start()
        cleanup.callback(mapper.kill)
        for number, server in enumerate(servers):
            lines = [f"listeners.tcp.1 = 127.0.0.1:{CLIENT_PORT + number}", "distribution.listener.interface = 127.0.0.1"]
            lines += [f"cluster_formation.classic_config.nodes.{index + 1} = {node}" for index, node in enumerate(NODES)]
            file = folder / f"rabbitmq-{number}.conf"
            file.write_text("\n".join([*lines, "cluster_formation.peer_discovery_backend = classic_config\n"]))
            own = {"RABBITMQ_NODENAME": server.name, "RABBITMQ_DIST_PORT": str(NODE_PORT + number), "RABBITMQ_CONFIG_FILE": str(file)}
            server.settings = shared | own
            server.start()
            cleanup.callback(end_with_children, server)
            # The first one creates the cookie of all.
            wait_for("cookie of Erlang", (folder / ".erlang.cookie").exists)
        wait_for("start of RabbitMQ", lambda: all(server.running() and "completed with" in server.log.read_text() for server in servers))
        connections = [await aio_pika.connect(f"amqp://127.0.0.1:{CLIENT_PORT}") for _ in range(CLIENTS)]
        for connection in connections:
            cleanup.push_async_callback(connection.close)
        yield RabbitMq(servers, [await connection.channel() for connection in connections], folder)


def end_with_children(server: Process) -> None:
    for pid in server.family()[1:]:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    server.kill()
