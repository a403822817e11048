"""A cluster with something for every button to change. It is refilled after each change."""

import itertools
import json
import time
import urllib.parse
from typing import Any

from confluent_kafka import Producer

from access import acl
from harness.servers import TOKEN, Server
from jobs import Queue, days_ahead

NAME = "stock"
# A second row moves into the place of the first.
ROWS = 2
# A message can move a list of jobs by several rows.
JOBS = 6
LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "token", "sasl.password": TOKEN}


class Stock:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.numbers = itertools.count()
        self.producer: Producer | None = None
        self.queue = Queue(server, NAME)
        server.call("PUT", "/v1/topics/ledger", {})
        server.call("POST", f"/registry/subjects/{NAME}/versions", {"schema": json.dumps("string")})

    def is_own(self, address: str) -> bool:
        """Whether a page is a list, or about something that is refilled."""
        return urllib.parse.urlsplit(address).path.split("/")[1:2] in ([], [NAME], [f"{NAME}-readers"])

    def inputs(self) -> dict[str, str]:
        """Valid values for the fields, by their form and label, their type, or their label."""
        new = f"new-{next(self.numbers)}"
        return {
            **dict.fromkeys(["Name of the topic", "Name of the queue", "Topics"], NAME),
            **dict.fromkeys(["Name", "Subject", "Value"], new),
            "Enable a table: Topic": "ledger",
            "Principal": f"User:{new}",
            "Schema": json.dumps("string"),
            "datetime-local": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(days_ahead(3) // 1_000)),
            "retention.ms": f"{10 + next(self.numbers)}d",
        }

    def get(self, name: str, field: str | None = None) -> list[Any]:
        return list(self.server.call("GET", f"/v1/{name}")[field or name])

    def refill(self) -> None:
        self.refill_log()
        self.refill_queue()
        self.refill_access()

    def refill_log(self) -> None:
        call = self.server.call
        if NAME not in [topic["name"] for topic in self.get("topics")]:
            call("PUT", f"/v1/topics/{NAME}", {})
        tables = [table["topic"] for table in self.get("tables")]
        if NAME not in tables:
            call("PATCH", f"/v1/topics/{NAME}", {"config": {"table.mode": "raw"}})
        if "ledger" in tables:
            call("DELETE", "/v1/tables/ledger")
        call("POST", f"/v1/groups/{NAME}-readers/offsets", {"offsets": [{"topic": NAME, "partition": 0, "offset": 0}]})

        for _ in range(ROWS - len(self.get("deleted-topics", "topics"))):
            path = f"/v1/topics/old-{next(self.numbers)}"
            call("PUT", path, {})
            call("DELETE", path)

        if not self.get("transactions?open=true", "transactions"):
            settings = {"bootstrap.servers": self.server.kafka_address, "transactional.id": NAME, "transaction.timeout.ms": 900_000}
            self.producer = Producer({**settings, **LOGIN, "log_level": 0})
            self.producer.init_transactions()
            self.producer.begin_transaction()
            self.producer.produce("ledger", b"open")
            self.producer.flush()

    def refill_queue(self) -> None:
        path = f"/v1/queues/{NAME}"
        found = self.server.call("POST", f"{path}/declare", {"topics": [NAME]})
        if found["paused"]:
            self.server.call("POST", f"{path}/resume", {})
        if min(found["counts"].values()) >= JOBS:
            return

        self.queue.append(*["now"] * 6 * JOBS)
        self.queue.append(*["later"] * 2 * JOBS, deliver_at=days_ahead(1))
        self.queue.kill(2 * JOBS)
        self.queue.receive(2 * JOBS)

    def refill_access(self) -> None:
        call = self.server.call
        for _ in range(ROWS + 1 - len(self.get("tokens"))):
            call("POST", "/v1/tokens", {"grants": [{"operations": ["read"], "topics": {"name": NAME}}]})
        if "ann" not in [user["name"] for user in self.get("users") if user["mechanisms"]]:
            call("PATCH", "/v1/users/ann", {"password": "first"})
        if len(self.get("acls")) < ROWS:
            call("POST", "/v1/acls", {"add": [acl("User:ann", "allow", operation, NAME) for operation in ["read", "write"]]})
        for _ in range(ROWS - len(self.get("disabled-principals", "principals"))):
            call("PUT", f"/v1/disabled-principals/User:old-{next(self.numbers)}", {})
