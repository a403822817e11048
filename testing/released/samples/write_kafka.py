"""Writes with Kafka's protocol, which needs version 0.2. All names start with the name of the round."""

from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from api import TOKEN
from contents import Contents
from harness.waiting import DEADLINE_SECONDS
from servers import Servers

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def client_settings(servers: Servers) -> dict[str, Any]:
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "token", "sasl.password": TOKEN}
    return {"bootstrap.servers": servers.kafka_address, "log_level": 0, **login}


def write_groups(servers: Servers, contents: Contents, name: str) -> None:
    topic = f"{name}-kafka"
    servers.api.create_topic(topic)
    for codec in CODECS:
        producer = Producer(client_settings(servers) | {"enable.idempotence": True, "compression.type": codec})
        for number in range(4):
            producer.produce(topic, f"{codec}: record {number}, which is like the others", headers=[("h", "v")])
        assert producer.flush(DEADLINE_SECONDS) == 0

    for protocol in ["classic", "consumer"]:
        group = {"group.id": f"{name}-{protocol}", "group.protocol": protocol, "auto.offset.reset": "earliest"}
        consumer = Consumer(client_settings(servers) | group)
        consumer.subscribe([topic])
        assert len(consumer.consume(7, DEADLINE_SECONDS)) == 7
        consumer.close()
        contents.expect("offsets", f"/v1/groups/{name}-{protocol}/offsets")


def write_transactions(servers: Servers, contents: Contents, name: str) -> None:
    """Leaves the last transaction open. Needs version 0.3."""
    topic = f"{name}-paid"
    servers.api.create_topic(topic)
    group = Consumer(client_settings(servers) | {"group.id": f"{name}-payers"})
    producer = Producer(client_settings(servers) | {"transactional.id": f"{name}-payer", "transaction.timeout.ms": 3_600_000})
    producer.init_transactions(DEADLINE_SECONDS)

    for offset, value in enumerate(["first", "aborted", "last", "open"], start=1):
        producer.begin_transaction()
        producer.produce(topic, value)
        assert producer.flush(DEADLINE_SECONDS) == 0
        producer.send_offsets_to_transaction([TopicPartition(f"{name}-kafka", 0, offset)], group.consumer_group_metadata(), DEADLINE_SECONDS)
        if value == "aborted":
            producer.abort_transaction(DEADLINE_SECONDS)
        elif value != "open":
            producer.commit_transaction(DEADLINE_SECONDS)

    group.close()
    contents.expect("offsets", f"/v1/groups/{name}-payers/offsets")
