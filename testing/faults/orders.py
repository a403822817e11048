"""Orders that pass through Kafka transactions, a queue and a table, beside the clients of load.py.

A producer logs in with SCRAM, and commits or aborts its orders. Workers append a receipt for each job, together with its acknowledgement.
"""

import collections
import functools
import itertools
import json
import os
import secrets
import time
from typing import Any

from confluent_kafka import KafkaException, Producer
from pyiceberg.catalog import load_catalog

from counter import retry
from harness.servers import TOKEN, Server
from harness.waiting import DEADLINE_SECONDS, wait_for
from load import Endpoints, Load

ORDERS = "orders"
RECEIPTS = "receipts"
QUEUE = "billing"
PARTITIONS = 3
TRANSACTION_ORDERS = 4
# The producer aborts one of this many transactions after its records are stored.
ABORT_INTERVAL = 5
PAUSE_SECONDS = 0.2


class Orders:
    def __init__(self, load: Load) -> None:
        self.load = load
        self.cluster = load.cluster
        self.committed: list[int] = []
        self.aborted = 0

    def start(self) -> None:
        frontend = self.cluster.frontends[0]
        frontend.call("PUT", f"/v1/topics/{ORDERS}", {"partitions": PARTITIONS, "config": {"table.mode": "columns"}})
        frontend.call("PUT", f"/v1/topics/{RECEIPTS}", {"partitions": 1})
        frontend.call("PUT", f"/v1/queues/{QUEUE}", {"topics": [ORDERS], "config": {"lease.ms": "15s"}})

        self.load.spawn(self.load.writers, self.produce, self.scram_login(frontend))
        for home in range(len(self.cluster.frontends)):
            self.load.spawn(self.load.readers, self.work, self.load.new_endpoints(home))
        self.settle()

    def settle(self) -> None:
        """Waits for another commit. Then each order so far must get one receipt, and have one row."""
        before = len(self.committed)
        wait_for("a transaction with records", lambda: self.load.check() and len(self.committed) > before)
        committed = set(self.committed)

        wait_for("receipts of all jobs", lambda: self.load.check() and committed <= set(self.receipts()))
        rows = collections.Counter(wait_for("rows of the table", self.rows))
        assert all(rows[number] == 1 for number in committed), f"orders without exactly one row: {[n for n in committed if rows[n] != 1]}"

    def check_new_logins(self) -> None:
        """The token that a frontend creates now has the keys for SCRAM."""
        for frontend in self.cluster.frontends:
            assert ORDERS in Producer(self.scram_login(frontend)).list_topics(timeout=DEADLINE_SECONDS).topics

    def finish(self) -> int:
        """Call it when the writers have stopped. Returns the number of committed orders."""
        frontend = self.cluster.frontends[0]
        wait_for("receipts of all jobs", lambda: self.load.check() and set(self.committed) <= set(self.receipts()))

        stored = [json.loads(line)["number"] for line in self.cluster.carnax("consume", ORDERS, "--output", "text").splitlines()]
        for name, numbers in {"records": stored, "receipts": self.receipts(), "rows": self.rows()}.items():
            expected = collections.Counter(self.committed)
            actual = collections.Counter(numbers)
            assert actual == expected, f"{name}: missing {list(expected - actual)}, repeated or aborted {list(actual - expected)}"

        queue = frontend.call("GET", f"/v1/queues/{QUEUE}")
        assert queue["backlog"] == queue["leased"] == 0, queue
        assert self.aborted, "no transaction was aborted"
        return len(self.committed)

    def scram_login(self, frontend: Server) -> dict[str, Any]:
        grants = frontend.call("GET", "/v1/tokens")["tokens"][0]["grants"]
        token = frontend.call("POST", "/v1/tokens", {"grants": grants})
        return self.cluster.kafka_settings() | {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": token["id"], "sasl.password": token["token"]}

    def produce(self, login: dict[str, Any]) -> None:
        producer = Producer(login | {"transactional.id": ORDERS})
        retry(producer.init_transactions)

        for transaction in itertools.count(1):
            if self.load.writers_stop.wait(PAUSE_SECONDS):
                return

            numbers = range(transaction * TRANSACTION_ORDERS, (transaction + 1) * TRANSACTION_ORDERS)
            if transact(producer, numbers, commits=transaction % ABORT_INTERVAL != 0):
                self.committed += numbers
            else:
                self.aborted += len(numbers)

    def work(self, endpoints: Endpoints) -> None:
        def receive(frontend: Server) -> Any:
            return frontend.call("POST", f"/v1/queues/{QUEUE}/receive", {"max": 20})["messages"]

        def complete(messages: list[Any], key: str, frontend: Server) -> None:
            records = [{"topic": RECEIPTS, "value": str(json.loads(message["value"])["number"])} for message in messages]
            body = {"records": records, "ack": [message["receipt"] for message in messages]}
            frontend.call("POST", "/v1/append", body, {"idempotency-key": key})

        while not self.load.readers_stop.is_set():
            if messages := endpoints.retry(receive):
                endpoints.retry(functools.partial(complete, messages, secrets.token_hex(16)))
            else:
                time.sleep(PAUSE_SECONDS)

    def receipts(self) -> list[int]:
        return [int(value) for value in self.load.read(RECEIPTS, 0)]

    def rows(self) -> list[int]:
        frontend = self.cluster.frontends[0]
        # Without these variables, PyIceberg would search for credentials and a region in the network.
        variables = {name: value for name, value in frontend.settings.items() if name.startswith("AWS_")}
        os.environ.update(variables, AWS_ENDPOINT_URL=variables["AWS_ENDPOINT_URL_S3"])

        store = {"s3.endpoint": variables["AWS_ENDPOINT_URL_S3"], "s3.region": variables["AWS_REGION"]}
        catalog = load_catalog("carnax", uri=f"http://{frontend.http_address}/iceberg", token=TOKEN, **store)
        return list(catalog.load_table(("topics", ORDERS)).scan(selected_fields=("number",)).to_arrow()["number"].to_pylist())


def transact(producer: Producer, numbers: range, commits: bool) -> bool:
    """Returns whether the transaction is committed."""
    producer.begin_transaction()
    try:
        for number in numbers:
            producer.produce(ORDERS, json.dumps({"number": number}), str(number))
        assert producer.flush(DEADLINE_SECONDS) == 0, "the producer has unsent records"
        if commits:
            retry(producer.commit_transaction)
            return True
    except KafkaException as exception:
        if not exception.args[0].txn_requires_abort():
            raise

    retry(producer.abort_transaction)
    return False
