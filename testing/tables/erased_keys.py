"""A property of `carnax topic erase`: it exits with 0 only if no spelling or encoding of any given key can still be read.

Each seed appends similar keys in random encodings, deletes schemas, and erases some keys. All other keys must keep their records.
Run it with PYTHONPATH=testing and the packages of requirements.txt.
"""

import argparse
import base64
import contextlib
import json
import pathlib
import random
import re
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import pyarrow.parquet
from pyiceberg.exceptions import ServiceUnavailableError
from pyiceberg.table import Table

from deployment import Deployment, running
from harness.waiting import wait_for

# An id and a region, or only a text.
Key = tuple[int, str] | str
IDS = [0, 17, -17, 170, 1700, 2**53, 2**53 + 1]
REGIONS = ["", "e", "é", "a b", "ab", "😀/"]
TEXTS = ["1000", "1e3", "ada", "Ada", " ada", "é😀", "a/b"]
FATES = ["current", "other subject", "deleted", "registered again", "purged"]
QUICK_SETTINGS = {"erase.delay.ms": 1000, "delete.grace.ms": 1000, "table.grace.ms": 5000, "commit.deadline.ms": 10000}
ORPHAN_SETTINGS = {"orphan.age.ms": 10001, "orphan.scan.interval.ms": 10000}


@dataclass(frozen=True)
class Spelling:
    data: bytes
    header: bytes | None = None
    is_decodable: bool = True


@dataclass(frozen=True)
class Schema:
    kind: str
    id: int
    guid: bytes
    is_lost: bool


@dataclass(frozen=True)
class Result:
    path: str
    is_success: bool
    # Those of the keys that are erased completely.
    addresses: list[str]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def avro(value: int | str) -> bytes:
    return avro(len(value.encode())) + value.encode() if isinstance(value, str) else varint((value << 1) ^ (value >> 63))


def spell(draw: random.Random, key: Key) -> str:
    """JSON with random spaces, order, escapes and forms of numbers."""

    def text(value: str) -> str:
        quoted = json.dumps(value, ensure_ascii=draw.random() < 0.5)
        return quoted.replace("/", "\\/").replace("i", "\\u0069") if draw.random() < 0.3 else quoted

    if isinstance(key, str):
        return text(key)
    number = draw.choice([f"{key[0]}", f"{key[0]}", f"{key[0]}.0", f"{key[0] * 10}e-1", f"{key[0]}E+0"])
    return members(draw, [(text("id"), number), (text("region"), text(key[1]))])


def members(draw: random.Random, pairs: list[tuple[str, str]]) -> str:
    def space() -> str:
        return draw.choice(["", "", " ", "\n\t"])

    return "{" + ",".join(f"{space()}{name}{space()}:{space()}{value}" for name, value in draw.sample(pairs, len(pairs))) + space() + "}"


def protobuf(draw: random.Random, number: int, region: str) -> bytes:
    """Fields have any order, and defaults are optional."""
    fields = [(b"\x08" + varint(number % 2**64), number), (b"\x12" + varint(len(region.encode())) + region.encode(), region)]
    return b"".join(field for field, value in draw.sample(fields, 2) if value or draw.random() < 0.5)


def encode(draw: random.Random, key: Key, schemas: list[Schema]) -> Spelling:
    if draw.random() < 0.2:
        return Spelling((key if isinstance(key, str) else spell(draw, key)).encode())
    if draw.random() < 0.25:
        fields = [{"field": "id", "type": "int64"}, {"field": "region", "type": "string"}]
        kind = {"type": "string"} if isinstance(key, str) else draw.choice([{"type": "struct", "fields": fields}, None])
        return Spelling(members(draw, [('"schema"', json.dumps(kind)), ('"payload"', spell(draw, key))]).encode())
    schema = draw.choice(schemas)
    name = draw.choice([b"\0" + schema.id.to_bytes(4), b"\1" + schema.guid])
    if schema.kind == "JSON":
        body = spell(draw, key).encode()
    elif isinstance(key, str):
        body = avro(key)
    elif schema.kind == "AVRO":
        body = avro(key[0]) + avro(key[1])
    else:
        name, body = name + b"\0", protobuf(draw, *key)
    is_decodable = schema.kind == "JSON" or not schema.is_lost
    return Spelling(body, name, is_decodable) if draw.random() < 0.3 else Spelling(name + body, None, is_decodable)


def register(call: Callable[..., Any], topic: str, kind: str, is_text: bool, fate: str) -> list[Schema]:
    """Returns the schemas that records use. Each text is unique, so that no other subject keeps it."""
    subject = f"{topic}-key" if fate != "other subject" else f"{topic}.{kind}"

    def add(version: str) -> Schema:
        name = f"{topic}_{version}"
        fields = [{"name": "id", "type": "long"}, {"name": "region", "type": "string"}]
        properties = {"id": {"type": "integer"}, "region": {"type": "string"}}
        text = {
            "AVRO": json.dumps({"type": "string", "use": name} if is_text else {"type": "record", "name": name, "fields": fields}),
            "JSON": json.dumps({"title": name, **({"type": "string"} if is_text else {"type": "object", "properties": properties})}),
            "PROTOBUF": f'syntax = "proto3"; message {name} {{ int64 id = 1; string region = 2; }}',
        }[kind]
        call("PUT", f"/registry/config/{subject}", {"compatibility": "NONE"})
        call("POST", f"/registry/subjects/{subject}/versions", {"schema": text, "schemaType": kind})
        latest = call("GET", f"/registry/subjects/{subject}/versions/latest")
        return Schema(kind, latest["id"], uuid.UUID(latest["guid"]).bytes, version == "first" and fate == "purged")

    schemas = [add("first")]
    if fate == "registered again":
        first = call("GET", f"/registry/schemas/ids/{schemas[0].id}")
        call("POST", f"/registry/subjects/{topic}.kept/versions", {"schema": first["schema"], "schemaType": kind})
    if fate in FATES[2:]:
        call("DELETE", f"/registry/subjects/{subject}")
    if fate in FATES[3:]:
        call("DELETE", f"/registry/subjects/{subject}?permanent=true")
    return schemas if fate == "deleted" else [*schemas, add("second")]


def address(seed: int, owner: int) -> str:
    return f"user-{seed}-{owner}@example"


def text64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def load(deployment: Deployment, topic: str) -> Table:
    def attempt() -> Table | None:
        with contextlib.suppress(ServiceUnavailableError):
            return deployment.pyiceberg.table(topic)
        return None

    return wait_for(f"export of {topic}", attempt)


def numbers_in(table: Table) -> set[int]:
    return set(table.scan(selected_fields=("number",)).to_arrow()["number"].to_pylist())


def check(deployment: Deployment, seed: int) -> Result:
    draw, topic, call = random.Random(seed), f"erased_{seed}", deployment.frontends[0].call
    is_text, fate = seed % 3 == 2, FATES[seed % len(FATES)]
    kinds = draw.sample(["AVRO", "JSON"] if is_text else ["AVRO", "PROTOBUF", "JSON"], 2)
    schemas = register(call, topic, kinds[0], is_text, fate) + register(call, topic, kinds[1], is_text, "other subject")
    universe: list[Key] = [*TEXTS] if is_text else [(number, region) for number in IDS for region in REGIONS]
    keys = draw.sample(universe, min(len(universe), 20))
    owners = [owner for owner in range(len(keys)) for _ in range(8)]
    draw.shuffle(owners)
    spellings = [encode(draw, keys[owner], schemas) for owner in owners]

    # The address of each key is a value, and the name of a column and of a header.
    deployment.create(topic, *draw.choice([[], ["cleanup.policy=compact", "min.compaction.lag.ms=3600000"]]))
    records = [
        {
            "key": text64(spelling.data),
            "value": text64(json.dumps({"number": number, address(seed, owner): address(seed, owner)}).encode()),
            "headers": [[address(seed, owner), None], *([["__key_schema_id", text64(spelling.header)]] if spelling.header else [])],
        }
        for number, (owner, spelling) in enumerate(zip(owners, spellings, strict=True))
    ]
    for half in [records[: len(records) // 2], records[len(records) // 2 :]]:
        call("POST", f"/v1/topics/{topic}/records?encoding=base64", {"records": half})
        table = load(deployment, topic)
    rows = numbers_in(table)

    texts, binary, given = [], [], draw.sample(range(len(keys)), 3)
    for owner in given:
        key = keys[owner]
        own = [one for other, one in zip(owners, spellings, strict=True) if other == owner and one.is_decodable and not one.header]
        if own and not isinstance(key, str) and draw.random() < 0.3:
            binary.append((owner, f"--key-base64={text64(draw.choice(own).data)}"))
        else:
            texts.append((owner, f"--key={key if isinstance(key, str) else spell(draw, key)}"))
    result = deployment.cluster.attempt("--output", "json", "topic", "erase", topic, "--yes", *(option for _, option in texts + binary))
    where = f"seed {seed} ({fate}, {kinds}): {result.stdout}{result.stderr}"

    printed = deployment.cluster.carnax("--output", "json", "consume", topic, "--encoding", "base64").splitlines()
    in_log = {json.loads(base64.b64decode(json.loads(line)["value"]))["number"] for line in printed}
    table = load(deployment, topic)
    in_table = numbers_in(table)
    wanted = {number for number, owner in enumerate(owners) if owner in given}
    assert set(range(len(owners))) - wanted <= in_log and rows - wanted <= in_table, f"another key has lost records: {where}"
    left = wanted & (in_log | in_table)
    assert result.returncode != 0 or not left, f"exit code 0, but these stay: {[spellings[number] for number in left]}: {where}"

    # It also erases as much as it can, and says what it has done.
    undecodable = {number for number, spelling in enumerate(spellings) if not spelling.is_decodable}
    assert left <= undecodable and result.returncode == int(bool(undecodable)), where
    erasure = json.loads(result.stdout)
    assert erasure["undecodable"] == len(undecodable) + len(undecodable & rows), where
    erased = [{number for number in wanted - left if owners[number] == owner} for owner, _ in texts + binary]
    assert erasure["keys"] == [{"records": len(numbers), "rows": len(numbers & rows)} for numbers in erased], where
    addresses = [address(seed, owner) for owner in set(given) - {owners[number] for number in left}]
    check_names(deployment, table, addresses, where)
    return Result(f"/v1/topics/{topic}/erasures/{erasure['id']}", result.returncode == 0, addresses)


def check_names(deployment: Deployment, table: Table, names: list[str], where: str) -> None:
    """No file that a reader can reach has the name of a column that only erased rows have filled."""
    with table.io.new_input(table.metadata_location).open() as file:
        texts = [file.read()]
    for snapshot in table.snapshots():
        for manifest in snapshot.manifests(table.io):
            with table.io.new_input(manifest.manifest_path).open() as file:
                texts.append(file.read())
    for task in table.scan().plan_files():
        texts.append(str(pyarrow.parquet.read_schema(task.file.file_path.removeprefix("s3://"), filesystem=deployment.store).names).encode())
    assert not [name for name in names if any(name.encode() in text for text in texts)], f"a column is named after an erased value: {where}"


def check_bucket(deployment: Deployment, results: list[Result]) -> None:
    """No object has an erased address when the erasures have ended."""
    call = deployment.frontends[0].call

    def waits() -> list[str]:
        return [erasure.get("waits_for", "") for erasure in (call("GET", result.path) for result in results) if "finished" not in erasure]

    deployment.carnax("cluster", "settings", *(f"{name}={value}" for name, value in QUICK_SETTINGS.items()))
    # Each search for orphans lists hundreds of folders, so they start last.
    wait_for("last step", lambda: all("orphan" in wait for wait in waits()), seconds=900)
    deployment.carnax("cluster", "settings", *(f"{name}={value}" for name, value in ORPHAN_SETTINGS.items()))
    wait_for("end of the erasures", lambda: not waits(), seconds=900)
    call("PATCH", "/v1/cluster/settings", {"settings": dict.fromkeys(QUICK_SETTINGS | ORPHAN_SETTINGS)})
    addresses, kept = {address for result in results for address in result.addresses}, set()
    for path in deployment.files(deployment.access.bucket):
        with contextlib.suppress(FileNotFoundError), deployment.store.open_input_file(path) as file:
            data = file.read()
            if path.endswith(".parquet"):
                data += str(pyarrow.parquet.read_table(pyarrow.BufferReader(data)).to_pydict()).encode()
            found = {address.decode() for address in re.findall(rb"user-\d+-\d+@example", data)}
            assert not found & addresses, f"{path} has {found & addresses}"
            kept |= found
    assert kept, "the search has not even found the addresses of other keys"


def check_seeds(deployment: Deployment, seeds: range, with_bucket: bool) -> str:
    # The erasures mostly wait for the worker.
    with ThreadPoolExecutor(5) as threads:
        results = list(threads.map(lambda seed: check(deployment, seed), seeds))
    if with_bucket:
        check_bucket(deployment, results)
    successes = sum(result.is_success for result in results)
    return f"{successes} erasures left no spelling of their keys, and {len(seeds) - successes} reported undecodable keys"


def spellings(deployment: Deployment) -> str:
    return check_seeds(deployment, range(5 if deployment.is_short else 30), with_bucket=not deployment.is_short)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--seeds", type=int, nargs=2, default=[0, 60], metavar=("FIRST", "END"), help="the range of seeds")
    arguments = parser.parse_args()
    with running(arguments.programs, pathlib.Path(), is_short=True) as deployment:
        print(check_seeds(deployment, range(*arguments.seeds), with_bucket=True))


if __name__ == "__main__":
    main()
