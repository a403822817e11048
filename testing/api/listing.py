"""Describes the public API of a crate, from the JSON of rustdoc.

A promise is a pair of a path and something that programs may rely on. A compatible change only adds promises. For that reason, a type whose
members can be listed has one promise with all of them.
"""

from collections.abc import Iterable, Iterator
from typing import Any

Json = Any
Promise = tuple[str, str]

# Programs cannot name these traits.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
STANDARD_CRATES = {"alloc", "core", "std"}


def tagged(value: Json) -> tuple[str, Json]:
    """The name and the content of a variant."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return text and f"<{text}>"


class Crate:
    def __init__(self, document: Json) -> None:
        self.index, self.paths = document["index"], document["paths"]
        self.root = self.index[str(document["root"])]
        self.at_root = set(self.exported(self.root))

    def promises(self) -> set[Promise]:
        return set(self.describe(self.root["name"], self.root))

    def items(self, ids: Iterable[int | None]) -> list[Json]:
        return [self.index[str(number)] for number in ids if str(number) in self.index]

    def exported(self, module: Json) -> Iterator[int]:
        """The ids of the items that a module re-exports."""
        for child in self.items(module["inner"]["module"]["items"]):
            if use := child["inner"].get("use"):
                for target in self.items([use["id"]]):
                    yield from self.exported(target) if use["is_glob"] and "module" in target["inner"] else [target["id"]]

    def describe(self, path: str, item: Json) -> Iterator[Promise]:
        kind, inner = tagged(item["inner"])
        # A type that is also in a module is described once, at the root.
        if kind != "module" and item["id"] in self.at_root and path.count("::") > 1:
            yield path, f"use {self.root['name']}::{item['name']}"
            return
        match kind:
            case "module":
                for child in self.items(inner["items"]):
                    yield from self.describe(f"{path}::{child['name']}" if child["name"] else path, child)
            case "use":
                path = path if inner["is_glob"] else f"{path}::{inner['name']}"
                for target in self.items([inner["id"]]):
                    yield from self.describe(path, target)
                if str(inner["id"]) not in self.index:
                    yield path, f"use {inner['source']}"
            case "struct" | "variant":
                yield from self.fields(path, item)
            case "enum":
                variants = self.items(inner["variants"])
                if "non_exhaustive" not in item["attrs"] and not inner["has_stripped_variants"]:
                    yield path, f"exactly {{{', '.join(variant['name'] for variant in variants)}}}"
                yield from self.members(path, variants)
            case "trait":
                members = self.items(inner["items"])
                required = sorted(member["name"] for member in members if self.is_required(member))
                yield path, f"trait{self.generics(inner['generics'])}: {self.bounds(inner['bounds'])} requires {{{', '.join(required)}}}"
                if inner["is_dyn_compatible"]:
                    yield path, "dyn"
                yield from self.members(path, members)
            case "function":
                header = "".join(f"{word} " for word in ("async", "unsafe") if inner["header"][f"is_{word}"])
                yield path, f"{header}fn{self.generics(inner['generics'])}{self.signature(inner['sig'])}"
                if inner["header"]["is_const"]:
                    yield path, "const"
            case "constant" | "assoc_const" | "static":
                yield path, f"const {self.type(inner['type'])}"
            case "type_alias" | "assoc_type":
                value = f" = {self.type(inner['type'])}" if inner["type"] else f": {self.bounds(inner['bounds'])}"
                yield path, f"type{self.generics(inner['generics'])}{value}"
            case "macro":
                yield path, "macro"
            case _:
                raise ValueError(f"unknown kind of item: {kind} at {path}")
        if kind in ("struct", "enum"):
            yield path, f"{kind}{self.generics(inner['generics'])}"
            for block in self.items(inner["impls"]):
                yield from self.implementation(path, item, block["inner"]["impl"])

    def members(self, path: str, members: list[Json]) -> Iterator[Promise]:
        for member in members:
            yield from self.describe(f"{path}::{member['name']}", member)

    @staticmethod
    def is_required(member: Json) -> bool:
        kind, inner = tagged(member["inner"])
        return not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]

    def fields(self, path: str, item: Json) -> Iterator[Promise]:
        shape, content = tagged(tagged(item["inner"])[1]["kind"])
        ids = content["fields"] if isinstance(content, dict) else content or []
        has_private = content["has_stripped_fields"] if isinstance(content, dict) else None in ids
        fields = sorted(f"{field['name']}: {self.type(field['inner']['struct_field'])}" for field in self.items(ids))
        if has_private or "non_exhaustive" in item["attrs"]:
            yield from ((path, f"field {field}") for field in fields)
        elif content is None:
            yield path, "unit"
        else:
            yield path, ("exactly ({})" if shape == "tuple" else "exactly {{{}}}").format(", ".join(fields))

    def implementation(self, path: str, item: Json, block: Json) -> Iterator[Promise]:
        members = self.items(block["items"])
        if not block["trait"]:
            yield from self.members(path, members)
        elif not (block["blanket_impl"] or block["is_negative"] or self.path(block["trait"]) in UNSTABLE_TRAITS):
            is_own = block["for"].get("resolved_path", {}).get("id") == item["id"]
            target = "" if is_own else f" for {self.type(block['for'])}"
            types = [member for member in members if "assoc_type" in member["inner"]]
            values = "".join(f", {member['name']} = {self.type(member['inner']['assoc_type']['type'])}" for member in types)
            yield path, f"{self.path(block['trait'])}{target}{values}"

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "generic" | "primitive" | "lifetime" | "outlives":
                return str(inner)
            case "type" | "equality":
                return self.type(inner)
            case "const":
                return str(inner["expr"])
            case "resolved_path":
                return self.path(inner)
            case "trait_bound":
                return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            case "use":
                return f"use<{', '.join(tagged(captured)[1] for captured in inner)}>"
            case "borrowed_ref":
                return "&" + " ".join(filter(None, [inner["lifetime"], inner["is_mutable"] and "mut", self.type(inner["type"])]))
            case "tuple":
                return f"({', '.join(map(self.type, inner))})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return "dyn " + " + ".join(filter(None, [*(self.path(bound["trait"]) for bound in inner["traits"]), inner["lifetime"]]))
            case "function_pointer":
                return f"fn{self.signature(inner['sig'])}"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
        raise ValueError(f"unknown kind of type: {kind}")

    def path(self, path: Json) -> str:
        """Omits modules, because private ones may change."""
        parts = self.paths.get(str(path["id"]), {}).get("path") or [self.root["name"], *path["path"].split("::")]
        name = parts[-1] if parts[0] in STANDARD_CRATES | {self.root["name"]} else f"{parts[0]}::{parts[-1]}"
        if not path["args"]:
            return str(name)
        kind, inner = tagged(path["args"])
        if kind == "parenthesized":
            return f"{name}{self.call(map(self.type, inner['inputs']), inner['output'])}"
        bindings = [f"{bound['name']} = {self.type(bound['binding'])}" for bound in inner["constraints"]]
        return f"{name}{angled([*map(self.type, inner['args']), *bindings])}"

    def signature(self, signature: Json) -> str:
        inputs = (("self: " if name == "self" else "") + self.type(value) for name, value in signature["inputs"])
        return self.call(inputs, signature["output"])

    def call(self, inputs: Iterable[str], output: Json) -> str:
        return f"({', '.join(inputs)})" + (f" -> {self.type(output)}" if output else "")

    def bounds(self, bounds: Json) -> str:
        return " + ".join(map(self.type, bounds))

    def generics(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            inner = tagged(parameter["kind"])[1]
            if not inner.get("is_synthetic"):
                parts.append(parameter["name"] + (f": {self.bounds(inner['bounds'])}" if inner.get("bounds") else ""))
        for predicate in generics["where_predicates"]:
            inner = predicate["bound_predicate"]
            parts.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        return angled(parts)
