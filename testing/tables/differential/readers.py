"""Spark and Trino read the tables at the end of a test. Their rows must be exactly DuckDB's."""

import base64
import struct
from decimal import Decimal
from typing import Any

import pyarrow
from trino.exceptions import TrinoQueryError

import spark
import trino_server
from deployment import Deployment
from differential import values
from differential.judge import Judge
from differential.source import Seed
from differential.values import Day, Instant, Row
from engines import quoted


def compare(deployment: Deployment, judge: Judge, seeds: list[Seed]) -> None:
    tables = {seed: deployment.duckdb.connection.execute(f"FROM carnax.topics.{quoted(seed.topic)}").to_arrow_table() for seed in seeds}
    with spark.running(deployment, seeds[0].topic) as session:
        for seed, table in tables.items():
            # Python's dates cannot hold all values, so the rows come as Arrow.
            batches = session.sql(f"SELECT * FROM carnax.topics.`{seed.topic}`")._collect_as_arrow()
            check(judge, seed, "Spark", table, values.rows_of(pyarrow.Table.from_batches(batches)) if batches else [])
    with trino_server.running(deployment, seeds[0].topic) as connection:
        for seed, whole in tables.items():
            beyond = {name for row in values.rows_of(whole) for name, value in row.items() if is_beyond_trino(value)}
            if beyond:
                judge.note(seed, "with a column that is beyond Trino's range")
            table = whole.drop_columns(list(beyond))
            query = f"SELECT {', '.join(map(quoted, table.column_names))} FROM carnax.topics.{quoted(seed.topic)}"
            try:
                rows = connection.cursor(legacy_primitive_types=True).execute(query).fetchall()
            except TrinoQueryError as error:
                judge.fail(seed, "Trino", [f"{error.message}: {(error.failure_info or {}).get('cause', {}).get('message')}"])
                continue
            check(judge, seed, "Trino", table, [parse(row, pyarrow.struct(table.schema)) for row in rows])


def is_beyond_trino(value: Any) -> bool:
    """Trino stores the milliseconds of a time with a zone in 52 bits."""
    if isinstance(value, dict | list):
        return any(map(is_beyond_trino, value.values() if isinstance(value, dict) else value))
    return isinstance(value, Instant) and value.has_zone and abs(value.microseconds) >= 2**51 * 1000


def check(judge: Judge, seed: Seed, engine: str, table: Any, actual: list[Row]) -> None:
    expected, actual = (sorted(rows, key=lambda row: row["_offset"]) for rows in [values.rows_of(table), actual])
    if len(expected) != len(actual):
        return judge.fail(seed, engine, [f"expected {len(expected)} rows, actual {len(actual)}"])
    pairs = [(name, value, row[name]) for wanted, row in zip(expected, actual, strict=True) for name, value in wanted.items()]
    # The text of NaN equals itself.
    if problems := [f"`{name}`: expected {value!r:.300}, actual {read!r:.300}" for name, value, read in pairs if repr(value) != repr(read)]:
        return judge.fail(seed, engine, problems)
    judge.note(seed, f"equal in {engine}")


def parse(value: Any, kind: Any) -> Any:
    """Converts a value of Trino's protocol, given the type that DuckDB has for it."""
    types = pyarrow.types
    if value is None:
        return None
    if types.is_list(kind):
        return [parse(item, kind.value_type) for item in value]
    if types.is_struct(kind):
        return {field.name: parse(item, field.type) for field, item in zip(kind, value, strict=True)}
    if types.is_date(kind):
        return Day(values.unbounded(int(values.parse_day(value).days), 31))
    if types.is_timestamp(kind):
        return Instant(values.unbounded(int(values.parse_instant(value, False).microseconds), 63), kind.tz is not None)
    if types.is_float32(kind):
        return struct.unpack("f", struct.pack("f", float(value)))[0]
    if types.is_float64(kind):
        return float(value)
    return Decimal(value) if types.is_decimal(kind) else base64.b64decode(value) if types.is_binary(kind) else value
