"""Writes tables, which need version 0.3."""

import json
from typing import Any

from api import Api
from contents import Contents

COLUMNS = {"table.mode": "columns"}
COMPACTED = COLUMNS | {"cleanup.policy": "compact"}


def table_path(topic: str) -> str:
    """Loading a table exports its new records."""
    return f"/iceberg/v1/namespaces/topics/tables/{topic}"


def number(key: str, n: int | None, partition: int = 0) -> dict[str, Any]:
    return {"partition": partition, "key": key, "value": None if n is None else json.dumps({"n": n})}


def change(operation: str, key: int, n: int) -> dict[str, Any]:
    """A record as Debezium writes it."""
    event: dict[str, Any] = {"before": None, "after": None, "source": {"connector": "postgresql"}, "op": operation}
    event["before" if operation == "d" else "after"] = {"id": key, "n": n}
    return {"key": json.dumps({"id": key}), "value": json.dumps(event)}


def export(api: Api, topic: str, *records: dict[str, Any], query: str = "") -> None:
    api.append(topic, *records, query=query)
    api.get(table_path(topic))


def write_similar_keys(api: Api, contents: Contents) -> None:
    """In versions 0.4 and 0.5, some keys of the second partition remove rows of the first."""
    api.create_topic("similar", COMPACTED, partitions=2)
    contents.tables.append("similar")
    for partition in (0, 1):
        export(api, "similar", *(number(f"{n // 10}000{n % 10}", n, partition) for n in range(100)))


def write_tables(api: Api, contents: Contents, name: str) -> None:
    def create(suffix: str, config: dict[str, str], partitions: int = 1) -> str:
        topic = f"{name}-{suffix}"
        api.create_topic(topic, config, partitions)
        contents.tables.append(topic)
        return topic

    plain = create("plain", COLUMNS, partitions=2)
    export(api, plain, number("a", 1), number("b", 2, partition=1))
    export(api, plain, number("c", 3))

    keyed = create("keyed", COMPACTED)
    export(api, keyed, number("a", 1), number("b", 2), number("c", 3), number("d", 4))
    export(api, keyed, number("a", 5), number("b", None))

    schema = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}
    api.call("POST", f"/registry/subjects/{name}-orders-value/versions", {"schema": json.dumps(schema)})
    orders = create("orders", COLUMNS)
    export(api, orders, {"value": {"item": "belt"}}, {"value": {"item": "hat"}}, query="?encoding=schema")
    contents.expect("stable", f"/registry/subjects/{name}-orders-value/versions/1")

    if contents.minor >= 4:
        changes = create("changes", {"table.mode": "cdc"})
        export(api, changes, change("c", 1, 10), change("c", 2, 20), change("c", 3, 30))
        export(api, changes, change("u", 1, 11), change("d", 2, 20))
