"""A producer of each client with a topic of its own, and the values that these topics must have."""

import itertools

from clients import Client
from harness.servers import Cluster
from stage import Stage


class Producers:
    """Clients without transactions take part too: they ignore the steps of a transaction, so their values are always stored."""

    def __init__(self, stage: Stage, cluster: Cluster, name: str, config: dict[str, str] | None = None) -> None:
        self.stage, self.name = stage, name
        self.topics = stage.topics(cluster, name, config)
        self.programs = {client.name: stage.start(client, "session", self.topics(client).name, self.id(client)) for client in stage.clients}
        self.committed: dict[str, list[str]] = {client.name: [] for client in stage.clients}
        self.open: dict[str, list[str]] = {client.name: [] for client in stage.clients}
        self.numbers = itertools.count()

    def id(self, client: Client) -> str:
        """The transactional id. None is a part of another one."""
        return f"{self.name}-{client.name}-id" if client.has_transactions else ""

    def send(self, client: Client, value: str | None = None) -> None:
        value = value or str(next(self.numbers))
        self.programs[client.name].step("send", 0, "key", value)
        (self.open if client.has_transactions else self.committed)[client.name].append(value)

    def begin(self, client: Client) -> None:
        """Also sends the first record."""
        self.change(client, "begin")
        self.send(client)

    def commit(self, client: Client) -> None:
        self.change(client, "commit")
        self.committed[client.name] += self.open[client.name]
        self.open[client.name].clear()

    def abort(self, client: Client) -> None:
        self.change(client, "abort")
        self.open[client.name].clear()

    def commit_and_begin(self, client: Client) -> None:
        self.commit(client)
        self.begin(client)

    def replace(self, client: Client) -> None:
        """Starts a producer with the same id, which aborts the open transaction."""
        self.programs[client.name].kill()
        self.programs[client.name] = self.stage.start(client, "session", self.topics(client).name, self.id(client))
        self.open[client.name].clear()

    def finish(self, client: Client) -> None:
        """Commits, and compares the topic. A producer without idempotence may have repeated a record."""
        self.commit(client)
        self.programs[client.name].finish()
        stored = [record.value for record in self.topics(client).read_all()]
        if not client.is_idempotent:
            stored = [value for value, _ in itertools.groupby(stored)]
        assert stored == self.committed[client.name], f"stored {stored}, expected {self.committed[client.name]}"

    def change(self, client: Client, step: str) -> None:
        if client.has_transactions:
            self.programs[client.name].step(step)
