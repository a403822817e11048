"""Checks attributes against AWS's API models, which botocore ships: lengths, ranges, patterns and enumerations."""

import functools
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import botocore.loaders

from operations import OPERATIONS, Operations

# A shape of a model, or a value of a plan.
Json = Any
UNSENT = ("region", "tags_all")


@dataclass(frozen=True)
class Unchecked:
    """An attribute without a known request member."""

    path: str


@functools.cache
def load_model(service: str) -> Json:
    return botocore.loaders.Loader().load_service_model(service, "service-2")


def check_resource(kind: str, values: dict[str, Json]) -> Iterator[str | Unchecked]:
    """Yields each violation as `ATTRIBUTE: REASON`."""
    if kind not in OPERATIONS:
        yield Unchecked("*")
        return
    yield from Request(OPERATIONS[kind]).check(values)


def is_set(value: Json) -> bool:
    """Booleans have no constraints, and the provider does not send empty values."""
    if isinstance(value, dict):
        return any(map(is_set, value.values()))
    if isinstance(value, list):
        return any(map(is_set, value))
    return not isinstance(value, bool) and value not in (None, "")


class Request:
    """The members of all requests that create one type of resource."""

    def __init__(self, operations: Operations) -> None:
        model = load_model(operations.service)
        self.renamed = operations.members
        self.shapes = model["shapes"]
        inputs = [self.shapes[model["operations"][name]["input"]["shape"]] for name in reversed(operations.names)]
        self.root = {"type": "structure", "members": {name: member for shape in inputs for name, member in shape["members"].items()}}

    def check(self, values: dict[str, Json]) -> Iterator[str | Unchecked]:
        # The provider omits the limit -1, and `tags_all` repeats `tags`. The region selects the endpoint.
        sent = {name: value for name, value in values.items() if name not in UNSENT and (name, value) != ("reserved_concurrent_executions", -1)}
        yield from self.check_block("", sent, self.root)

    def check_block(self, prefix: str, values: dict[str, Json], shape: Json) -> Iterator[str | Unchecked]:
        for name, value in values.items():
            path = self.renamed.get(name, name) if shape is self.root else name
            if path is None or not is_set(value):
                continue
            member = self.find(shape, path)
            if member is None:
                yield Unchecked(prefix + name)
            else:
                yield from self.check_value(prefix + name, value, member)

    def find(self, shape: Json, path: str) -> Json:
        for step in filter(None, path.split(".")):
            if shape["type"] == "list":
                shape = self.shapes[shape["member"]["shape"]]
            members = {name.lower(): member for name, member in shape.get("members", {}).items()}
            member = members.get(step.replace("_", "").lower())
            if member is None:
                return None
            shape = self.shapes[member["shape"]]
        return shape

    def check_value(self, path: str, value: Json, shape: Json) -> Iterator[str | Unchecked]:
        if shape["type"] == "list":
            element = self.shapes[shape["member"]["shape"]]
            if isinstance(value, dict):
                # Tags and dimensions are maps in Terraform, and lists of pairs in the APIs.
                key = "key" if "Key" in element["members"] else "name"
                value = [{key: name, "value": text} for name, text in value.items()]
            value = value if isinstance(value, list) else [value]
            yield from check_range(f"{path}: number of elements", len(value), shape)
            for item in filter(is_set, value):
                yield from self.check_value(path, item, element)
        elif isinstance(value, list):
            for block in filter(is_set, value):
                yield from self.check_value(path, block, shape)
        elif shape["type"] == "map":
            for name, item in value.items():
                yield from self.check_value(f"{path}.{name}", name, self.shapes[shape["key"]["shape"]])
                if is_set(item):
                    yield from self.check_value(f"{path}.{name}", item, self.shapes[shape["value"]["shape"]])
        elif shape["type"] == "structure" and isinstance(value, dict):
            yield from self.check_block(f"{path}.", value, shape)
        elif shape["type"] == "string":
            yield from check_text(path, str(value), shape)
        elif shape["type"] in ("integer", "long", "double") and re.fullmatch(r"-?[\d.]+", str(value)):
            yield from check_range(f"{path}: value", float(value), shape)
        elif shape["type"] != "boolean":
            yield Unchecked(path)


def check_range(subject: str, number: float, shape: Json) -> Iterator[str]:
    if number < shape.get("min", number):
        yield f"{subject} too small: {number:g}, minimum {shape['min']}"
    if number > shape.get("max", number):
        yield f"{subject} too large: {number:g}, limit {shape['max']}"


def check_text(path: str, text: str, shape: Json) -> Iterator[str]:
    yield from check_range(f"{path}: length", len(text), shape)
    if "enum" in shape and text not in shape["enum"]:
        yield f"{path}: unknown value {text!r}"
    if "pattern" in shape and not re.fullmatch(from_java(shape["pattern"]), text):
        yield f"{path}: {text!r} does not match {shape['pattern']}"


def from_java(pattern: str) -> str:
    """Python has neither Unicode classes nor surrogate pairs."""
    return pattern.replace(r"\p{L}\p{Z}\p{N}", r"\w\s").replace(r"\uD800\uDC00-\uDBFF\uDFFF", r"\U00010000-\U0010FFFF")
