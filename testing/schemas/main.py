"""Goal: the serializers of confluent-kafka and KafkaJS, and `?encoding=schema`, read each other's records in all three formats.

Method: on a cluster with access tokens, Python uses the registry of one frontend, and Node.js and HTTP that of the other. The topics
validate their values. Python's Kafka client transports the records of both serializers.

    main.py PROGRAMS
"""

import contextlib
import json
import os
import pathlib
import subprocess
import sys
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.serialization import MessageField, SerializationContext

from formats import AVRO, JSON, PROTOBUF, Format
from harness import servers
from harness.network import Loopback
from harness.waiting import DEADLINE_SECONDS

WRITERS = ["python", "python with a header", "kafkajs", "http"]
ORDERS = {writer: {"id": -1 - index, "customer": {"name": f"Zoë, {writer}"}, "prices": [0.1, 20]} for index, writer in enumerate(WRITERS)}
PREFIX_BYTES = 5


class Clients:
    def __init__(self, cluster: servers.Cluster, cleanup: contextlib.ExitStack) -> None:
        self.url, other = (f"http://{frontend.address}:{servers.HTTP_PORT}/registry" for frontend in cluster.frontends)
        self.http = cluster.frontends[1].call
        self.producer = Producer(cluster.kafka_settings())
        self.consumer = cleanup.enter_context(contextlib.closing(Consumer({**cluster.kafka_settings(), "group.id": "schemas"})))
        command = ["node", str(pathlib.Path(__file__).parent / "../kafka/interop/node/serializer.js"), other]
        environment = {**os.environ, "CARNAX_TOKEN": servers.TOKEN}
        self.node = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, encoding="utf-8"))
        cleanup.callback(self.node.kill)

    def registry(self) -> SchemaRegistryClient:
        """A client without cached schemas."""
        return SchemaRegistryClient({"url": self.url, "basic.auth.user.info": f"token:{servers.TOKEN}"})

    def kafkajs(self, *call: object) -> Any:
        assert self.node.stdout is not None
        print(json.dumps(call), file=self.node.stdin, flush=True)
        return json.loads(self.node.stdout.readline())

    def register_with_kafkajs(self, form: Format, topic: str, text: str) -> Any:
        references = [{"name": form.reference, "subject": form.reference, "version": 1}]
        return self.kafkajs("register", f"{topic}-value", {"type": form.name, "schema": text, "references": references})

    def produce(self, topic: str, value: bytes, headers: Any = None) -> int:
        """Returns Kafka's error code."""
        codes: list[int] = []
        self.producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: codes.append(error.code() if error else 0))
        expect(self.producer.flush(DEADLINE_SECONDS), 0)
        return codes[0]


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected}, actual {actual}"


def write(clients: Clients, form: Format, topic: str) -> int:
    """Appends one record for each writer, and returns the id of their schema."""
    settings: dict[str, Any]
    for writer, settings in [("python", {}), ("python with a header", {"schema.id.serializer": header_schema_id_serializer})]:
        context = SerializationContext(topic, MessageField.VALUE, [])
        expect(clients.produce(topic, form.serialize(clients.registry(), settings, ORDERS[writer], context), context.headers), 0)
    schema_id = clients.registry().get_latest_version(f"{topic}-value").schema_id
    assert schema_id is not None
    # For Protobuf, Python has sent a descriptor, and KafkaJS sends source text.
    expect(clients.register_with_kafkajs(form, topic, form.order), schema_id)
    expect(clients.produce(topic, bytes.fromhex(clients.kafkajs("encode", schema_id, ORDERS["kafkajs"]))), 0)
    clients.http("POST", f"/v1/topics/{topic}/records?encoding=schema", {"records": [{"value": ORDERS["http"]}]})
    return schema_id


def check_refusals(clients: Clients, form: Format, topic: str, schema_id: int) -> None:
    changed = form.order.replace(form.integer, "string")
    expect(clients.register_with_kafkajs(form, topic, changed)["status"], 409)
    try:
        clients.registry().register_schema(f"{topic}-value", form.schema(changed))
    except SchemaRegistryError as error:
        assert error.http_status_code == 409 and "id: " in error.error_message, error
    else:
        raise AssertionError("an incompatible schema was registered")
    valid = bytes.fromhex(clients.kafkajs("encode", schema_id, ORDERS["kafkajs"]))
    unknown_id = b"\0\x7f" + valid[2:]
    for invalid in [b"text", valid[:-1], unknown_id, valid[:PREFIX_BYTES] + b'{"customer":{"name":1}}']:
        expect(clients.produce(topic, invalid), KafkaError.INVALID_RECORD)


def read(clients: Clients, form: Format, topic: str, schema_id: int) -> None:
    records = clients.http("GET", f"/v1/topics/{topic}/partitions/0/records?offset=0&encoding=schema")["records"]
    expect([(record.get("schema_id"), record.get("value")) for record in records], [(schema_id, order) for order in ORDERS.values()])
    clients.consumer.assign([TopicPartition(topic, 0, 0)])
    for (writer, order), message in zip(ORDERS.items(), clients.consumer.consume(len(ORDERS), DEADLINE_SECONDS), strict=True):
        value = message.value() or b""
        expect(bool(message.headers()), writer == "python with a header")
        # KafkaJS does not look for ids in headers.
        if not message.headers():
            expect(clients.kafkajs("decode", value.hex()), order)
        # KafkaJS omits the message index that Confluent's deserializers require, with any registry.
        if form is PROTOBUF and writer == "kafkajs":
            value = value[:PREFIX_BYTES] + b"\0" + value[PREFIX_BYTES:]
        expect(form.deserialize(clients.registry(), value, SerializationContext(topic, MessageField.VALUE, message.headers())), order)


def main() -> None:
    programs = pathlib.Path(sys.argv[1])
    with contextlib.ExitStack() as cleanup:
        cluster = cleanup.enter_context(servers.running(programs, programs / "carnax-s3-test-server", Loopback(), store_options=[]))
        clients = Clients(cluster, cleanup)
        for form in [AVRO, PROTOBUF, JSON]:
            topic = form.name.lower()
            clients.http("PUT", f"/v1/topics/{topic}", {"partitions": 1, "config": {"value.schema.validation": "full"}})
            schema_id = write(clients, form, topic)
            check_refusals(clients, form, topic, schema_id)
            read(clients, form, topic, schema_id)
            print(f"{topic}: passed", flush=True)


if __name__ == "__main__":
    main()
