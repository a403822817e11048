"""An order that refers to a customer, as a schema of each format, with the serializers of confluent-kafka."""

import dataclasses
import json
from collections.abc import Callable
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format


@dataclasses.dataclass(frozen=True)
class Format:
    name: str
    # Both the name and the subject of the customer's schema.
    reference: str
    customer: str
    order: str
    # The type of the order's id.
    integer: str

    def schema(self, text: str) -> Schema:
        return Schema(text, self.name, [SchemaReference(self.reference, self.reference, 1)])

    def serialize(self, registry: SchemaRegistryClient, settings: dict[str, Any], value: Any, context: SerializationContext) -> bytes:
        serializer: Callable[[Any, SerializationContext], bytes | None]
        if self is PROTOBUF:
            serializer, value = ProtobufSerializer(Order, registry, settings), Order(**value)
        else:
            registry.register_schema(self.reference, Schema(self.customer, self.name))
            schema = self.schema(self.order)
            serializer = AvroSerializer(registry, schema, conf=settings) if self is AVRO else JSONSerializer(schema, registry, conf=settings)
        encoded = serializer(value, context)
        assert isinstance(encoded, bytes)
        return encoded

    def deserialize(self, registry: SchemaRegistryClient, value: bytes, context: SerializationContext) -> object:
        if self is PROTOBUF:
            return json_format.MessageToDict(ProtobufDeserializer(Order, schema_registry_client=registry)(value, context))
        return (AvroDeserializer(registry) if self is AVRO else JSONDeserializer(None, schema_registry_client=registry))(value, context)


def avro_record(name: str, /, **fields: object) -> str:
    return json.dumps({"type": "record", "namespace": "shop", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]})


def json_object(name: str, /, **properties: object) -> str:
    return json.dumps({"$id": f"https://shop.invalid/{name}", "title": name, "type": "object", "properties": properties})


def protobuf_class(name: str, *descriptors: str) -> Any:
    """What the code from protoc does."""
    pool = descriptor_pool.DescriptorPool()
    for text in descriptors:
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto(package="shop", syntax="proto3")))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


AVRO = Format(
    "AVRO",
    "shop.Customer",
    avro_record("Customer", name=["null", "string"]),
    avro_record("Order", id="int", customer="shop.Customer", prices={"type": "array", "items": "double"}),
    "int",
)
JSON = Format(
    "JSON",
    "https://shop.invalid/Customer",
    json_object("Customer", name={"type": "string"}),
    json_object(
        "Order",
        id={"type": "integer"},
        customer={"$ref": "https://shop.invalid/Customer"},
        prices={"type": "array", "items": {"type": "number"}},
    ),
    "integer",
)
PROTOBUF = Format(
    "PROTOBUF",
    "shop/customer.proto",
    'syntax = "proto3"; package shop; message Customer { string name = 1; }',
    """syntax = "proto3"; package shop; import "shop/customer.proto";
       message Order { sint32 id = 1; Customer customer = 2; repeated double prices = 3; }""",
    "sint32",
)
Order = protobuf_class(
    "shop.Order",
    'name: "shop/customer.proto" message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING } }',
    """name: "shop/order.proto" dependency: "shop/customer.proto" message_type { name: "Order"
       field { name: "id" number: 1 type: TYPE_SINT32 }
       field { name: "customer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Customer" }
       field { name: "prices" number: 3 type: TYPE_DOUBLE label: LABEL_REPEATED } }""",
)
