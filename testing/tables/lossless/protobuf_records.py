"""Protobuf. The oracle is Google's library with the schema of the producer, which can be newer than the registered one."""

import base64
import copy
import datetime
import itertools
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    empty_pb2,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from google.type import date_pb2, timeofday_pb2

from lossless import rows
from lossless.rows import DAY_NANOS, SECOND_NANOS, TEXTS, Registry, Row, Sample, nanos_of, parse_json

Field: Any = descriptor_pb2.FieldDescriptorProto
IMPORTS: list[Any] = [timestamp_pb2, duration_pb2, empty_pb2, struct_pb2, wrappers_pb2, date_pb2, timeofday_pb2]
TIMESTAMP = "google.protobuf.Timestamp"
DATE = "google.type.Date"
TIME = "google.type.TimeOfDay"
JSON_TYPES = ["google.protobuf.Struct", "google.protobuf.Value", "google.protobuf.ListValue"]
WRAPPERS = [f"google.protobuf.{name}Value" for name in ["UInt64", "String", "Float", "Bytes"]]
IMPORTED = [TIMESTAMP, TIMESTAMP, DATE, TIME, "google.protobuf.Duration", "google.protobuf.Empty", *JSON_TYPES, *WRAPPERS]
INTEGERS = ["INT32", "SINT32", "SFIXED32", "UINT32", "FIXED32", "INT64", "SINT64", "SFIXED64", "UINT64", "FIXED64"]
SCALARS = [*INTEGERS, *["BOOL", "STRING", "BYTES", "FLOAT", "DOUBLE"] * 2]
WIDER = {Field.TYPE_INT32: Field.TYPE_INT64, Field.TYPE_UINT32: Field.TYPE_UINT64, Field.TYPE_SINT32: Field.TYPE_SINT64}
MESSAGES = ["Event", "Part", "Detail"]
EXTENSION = 1000
EPOCH = datetime.date(1970, 1, 1)


def root_class(file: Any) -> Any:
    pool = descriptor_pool.DescriptorPool()
    for module in IMPORTS:
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
    pool.Add(file)
    return message_factory.GetMessageClassesForFiles([file.name], pool)[MESSAGES[0]]


def with_new_symbol(file: Any) -> Any:
    later = copy.deepcopy(file)
    later.enum_type[0].value.add(name="LOST", number=7)
    return later


def is_map(field: Any) -> bool:
    return bool(field.message_type and field.message_type.GetOptions().map_entry)


class Protobuf:
    def __init__(self, rng: random.Random, registry: Registry) -> None:
        self.rng = rng
        self.registry = registry
        self.numbers: Iterator[int] = itertools.count(1)
        self.file: Any = descriptor_pb2.FileDescriptorProto(name="event.proto", syntax=rng.choice(["proto2", "proto3"]))
        self.file.dependency.extend(module.DESCRIPTOR.name for module in IMPORTS)
        self.file.enum_type.add(name="State", value=[{"name": "OPEN", "number": 0}, {"name": "PAID", "number": 1}])
        for name, count in zip(MESSAGES, [6, 3, 2], strict=True):
            message = self.file.message_type.add(name=name)
            message.oneof_decl.add(name="choice")
            for position in range(count):
                self.add_field(message, is_choice=position < 2)
        if self.file.syntax == "proto2":
            self.file.message_type[0].extension_range.add(start=EXTENSION, end=EXTENSION + 1)
            self.file.extension.add(name="extra", number=EXTENSION, extendee=".Event", label="LABEL_OPTIONAL", type="TYPE_STRING")

    def change(self) -> None:
        message = self.rng.choice(self.file.message_type)
        field = self.rng.choice(message.field)
        match self.rng.choice(["add", "rename", "widen"]):
            case "rename" if not field.type_name.endswith("Entry"):
                field.name = f"renamed{next(self.numbers)}"
            case "widen" if field.type in WIDER:
                field.type = WIDER[field.type]
            case _:
                self.add_field(message)

        prefix = self.registry.register("PROTOBUF", base64.b64encode(self.file.SerializeToString()).decode())
        # The last byte selects the first message. Without a prefix, the latest schema counts.
        self.prefix = self.rng.choice([prefix + b"\0", b""])
        self.registered = root_class(self.file)
        # In proto2, the library refuses to set an unknown number of an enum.
        self.lenient = root_class(with_new_symbol(self.file))
        self.newer = root_class(self.newer_file())

    def newer_file(self) -> Any:
        """A later schema that Protobuf calls compatible."""
        file = copy.deepcopy(self.file)
        for message in file.message_type:
            field = self.rng.choice(message.field)
            if field.type in WIDER:
                field.type = WIDER[field.type]
            elif field.type == Field.TYPE_STRING and not field.HasField("oneof_index"):
                field.label = Field.LABEL_REPEATED
            else:
                self.add_field(message)
        return with_new_symbol(file)

    def add_field(self, message: Any, is_choice: bool = False) -> None:
        number = next(self.numbers)
        field = message.field.add(name=f"f{number}", number=number, label="LABEL_OPTIONAL")
        form = "choice" if is_choice else self.rng.choice(["single", "single", "single", "list", "map"])
        if form == "map":
            entry = message.nested_type.add(name=f"F{number}Entry", options={"map_entry": True})
            entry.field.add(name="key", number=1, label="LABEL_OPTIONAL", type=f"TYPE_{self.rng.choice(['STRING', 'SINT64', 'BOOL'])}")
            self.choose_type(entry.field.add(name="value", number=2, label="LABEL_OPTIONAL"), message)
            field.MergeFrom(Field(label="LABEL_REPEATED", type="TYPE_MESSAGE", type_name=f".{message.name}.{entry.name}"))
            return

        self.choose_type(field, message)
        if form == "list":
            field.label = Field.LABEL_REPEATED
        if form == "choice":
            field.oneof_index = 0

    def choose_type(self, field: Any, message: Any) -> None:
        """A message can contain itself."""
        match self.rng.choice(["scalar"] * 4 + ["enum", "own", "own", "imported", "imported"]):
            case "scalar":
                field.type = Field.Type.Value(f"TYPE_{self.rng.choice(SCALARS)}")
            case "enum":
                field.MergeFrom(Field(type="TYPE_ENUM", type_name=".State"))
            case choice:
                names = MESSAGES[MESSAGES.index(message.name) :] if choice == "own" else IMPORTED
                field.MergeFrom(Field(type="TYPE_MESSAGE", type_name=f".{self.rng.choice(names)}"))

    def sample(self) -> Sample:
        message = (self.newer if self.rng.random() < 0.2 else self.registered)()
        self.fill(message, depth=0)
        if self.file.syntax == "proto2" and self.rng.random() < 0.1:
            message.Extensions[message.DESCRIPTOR.file.extensions_by_name["extra"]] = "extended"
        body = message.SerializeToString()
        return Sample(self.prefix + body, Written(body, type(message), self.lenient).check)

    def fill(self, message: Any, depth: int) -> None:
        rng = self.rng
        message.SetInParent()
        name = message.DESCRIPTOR.full_name
        if name == TIMESTAMP:
            message.seconds = rng.choice([0, -1, 1_767_000_000, -62_135_596_800, 253_402_300_799])
            message.nanos = rng.choice([0, 5_000, rng.randrange(SECOND_NANOS)])
        elif name == DATE:
            message.MergeFromString(
                date_pb2.Date(year=rng.choice([0, 1, 1970, 2026, 2026, 9999]), month=2, day=rng.randint(0, 30)).SerializeToString()
            )
        elif name == TIME:
            time = timeofday_pb2.TimeOfDay(hours=rng.randint(0, 24), seconds=rng.choice([0, 1, 59, 59, 60]), nanos=rng.choice([0, 123_456_789]))
            message.MergeFromString(time.SerializeToString())
        elif name in JSON_TYPES:
            items: list[Any] = [None, True, 1.5, 2.0**60, rng.choice(TEXTS), {}, []]
            json_format.ParseDict({"Struct": {"a": rng.choice(items)}, "ListValue": items, "Value": rng.choice(items)}[name.split(".")[-1]], message)
        else:
            for field in message.DESCRIPTOR.fields:
                if rng.random() < 0.7 and (depth < 3 or not field.message_type):
                    self.fill_field(message, field, depth + 1)

    def fill_field(self, message: Any, field: Any, depth: int) -> None:
        target = getattr(message, field.name)
        for _ in range(self.rng.randint(1, 2) if field.is_repeated else 1):
            if is_map(field):
                key_field, value_field = field.message_type.fields
                key = self.scalar(key_field)
                if value_field.message_type:
                    target[key].Clear()
                    self.fill(target[key], depth)
                else:
                    target[key] = self.scalar(value_field)
            elif field.message_type:
                self.fill(target.add() if field.is_repeated else target, depth)
            elif field.is_repeated:
                target.append(self.scalar(field))
            else:
                setattr(message, field.name, self.scalar(field))

    def scalar(self, field: Any) -> Any:
        rng = self.rng
        match kind := Field.Type.Name(field.type).removeprefix("TYPE_"):
            case "ENUM":
                return rng.choice(field.enum_type.values).number
            case "BOOL":
                return rng.random() < 0.5
            case "STRING":
                return rng.choice(TEXTS)
            case "BYTES":
                return rows.random_bytes(rng)
            case "FLOAT":
                return rows.to_float32(rows.random_double(rng))
            case "DOUBLE":
                return rows.random_double(rng)
        return rows.random_integer(rng, int(kind[-2:]), is_signed=kind[0] in "IS")


@dataclass(frozen=True)
class Written:
    body: bytes
    producer: Any
    registered: Any

    def check(self, row: Row) -> None:
        rebuilt = self.registered()
        rebuild(rebuilt, row.fields, is_json=False)
        pool = self.registered.DESCRIPTOR.file.pool
        expected = converted(self.producer.FromString(self.body), pool)
        actual = converted(self.producer.FromString(rebuilt.SerializeToString()), pool)
        if actual.SerializeToString(deterministic=True) != expected.SerializeToString(deterministic=True):
            raise AssertionError(difference(expected, actual))


def difference(expected: Any, actual: Any) -> str:
    pairs = itertools.zip_longest(*([line.strip() for line in str(message).splitlines()] for message in [expected, actual]))
    lines = list(itertools.islice(itertools.dropwhile(lambda pair: pair[0] == pair[1], pairs), 4))
    return f"expected {[first for first, _ in lines]}, rebuilt {[second for _, second in lines]}"


def converted(message: Any, registered: Any) -> Any:
    """Cuts times to microseconds. Removes fields that are JSON's null, or a written default by the pool of the `registered` schema."""
    if message.DESCRIPTOR.full_name == TIMESTAMP:
        message.nanos -= message.nanos % 1000
    for field, value in message.ListFields():
        if is_map(field):
            parts = list(value.values()) if field.message_type.fields_by_name["value"].message_type else []
        else:
            parts = [] if not field.message_type else list(value) if field.is_repeated else [value]
        for part in parts:
            converted(part, registered)
        if field.is_repeated and not is_map(field) and list(value) == [""] and has_implicit_default(field, registered):
            message.ClearField(field.name)
        if parts and not field.is_repeated and field.message_type.full_name == JSON_TYPES[1] and value.HasField("null_value"):
            message.ClearField(field.name)
    return message


def has_implicit_default(field: Any, registered: Any) -> bool:
    known = registered.FindMessageTypeByName(field.containing_type.full_name).fields_by_number.get(field.number)
    return known is not None and not known.is_repeated and not known.has_presence


def rebuild(message: Any, cell: Any, is_json: bool) -> None:
    """Fills a message from a cell, or from a part of the JSON in a text column."""
    message.SetInParent()
    name = message.DESCRIPTOR.full_name
    if name == TIMESTAMP:
        message.seconds, message.nanos = divmod(nanos_of(cell), SECOND_NANOS)
    elif name == DATE and not isinstance(cell, dict):
        day = EPOCH + datetime.timedelta(days=nanos_of(cell) // DAY_NANOS)
        message.MergeFromString(date_pb2.Date(year=day.year, month=day.month, day=day.day).SerializeToString())
    elif name == TIME and not isinstance(cell, dict):
        hours, minutes, seconds = cell.split(":")
        whole, nanos = divmod(nanos_of(f"0:00:{seconds}"), SECOND_NANOS)
        message.MergeFromString(timeofday_pb2.TimeOfDay(hours=int(hours), minutes=int(minutes), seconds=whole, nanos=nanos).SerializeToString())
    elif name in WRAPPERS:
        message.value = rebuild_scalar(message.DESCRIPTOR.fields[0], cell)
    elif isinstance(cell, str) and not is_json:
        rebuild(message, parse_json(cell), is_json=True)
    elif name in JSON_TYPES:
        json_format.Parse(json.dumps(cell, default=float), message)
    else:
        for field in message.DESCRIPTOR.fields:
            if cell.get(field.name) is not None:
                rebuild_field(message, field, cell[field.name], is_json)


def rebuild_field(message: Any, field: Any, cell: Any, is_json: bool) -> None:
    target = getattr(message, field.name)
    if field.is_repeated and isinstance(cell, str):
        rebuild_field(message, field, parse_json(cell), is_json=True)
    elif is_map(field):
        key_field, value_field = field.message_type.fields
        for key, item in cell.items():
            if value_field.message_type:
                rebuild(target[rebuild_scalar(key_field, key)], item, is_json)
            else:
                target[rebuild_scalar(key_field, key)] = rebuild_scalar(value_field, item)
    elif field.message_type:
        for item in cell if field.is_repeated else [cell]:
            rebuild(target.add() if field.is_repeated else target, item, is_json)
    elif field.is_repeated:
        target.extend(rebuild_scalar(field, item) for item in cell)
    else:
        setattr(message, field.name, rebuild_scalar(field, cell))


def rebuild_scalar(field: Any, cell: Any) -> Any:
    match Field.Type.Name(field.type).removeprefix("TYPE_"):
        case "ENUM":
            known = field.enum_type.values_by_name
            return known[cell].number if cell in known else int(cell)
        case "BOOL":
            return rows.boolean_of(cell)
        case "STRING":
            return cell
        case "BYTES":
            return cell if isinstance(cell, bytes) else base64.b64decode(cell, validate=True)
        case "FLOAT" | "DOUBLE":
            return float(cell)
    return rows.integer_of(cell)
