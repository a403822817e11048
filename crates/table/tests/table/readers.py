"""Compares the files of external.rs with their expected content. Usage: readers.py parquet|iceberg CASES"""

import json
import struct
import sys
from decimal import Decimal
from importlib.resources import files
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq


def comparable(scalar: Any) -> object:
    if not scalar.is_valid:
        return None
    if pa.types.is_struct(scalar.type):
        return {name: comparable(value) for name, value in scalar.items()}
    if pa.types.is_map(scalar.type):
        return {entry[0].as_py(): comparable(entry[1]) for entry in scalar.values}
    if pa.types.is_list(scalar.type):
        return [comparable(item) for item in scalar.values]
    value = scalar.value if pa.types.is_temporal(scalar.type) else scalar.as_py()
    if isinstance(value, Decimal):
        return [scalar.type.scale, str(int(f"{value:f}".replace(".", "")))]
    if isinstance(value, float):
        value = int.from_bytes(struct.pack(">d", value))
    return [str(scalar.type), list(value) if isinstance(value, bytes) else value]


def check_parquet(cases: list[dict[str, Any]]) -> None:
    for case in cases:
        rows = pq.read_table(case["file"], columns=list(case["rows"][0])).to_struct_array()
        for row, expected in zip(rows, case["rows"], strict=True):
            assert comparable(row) == expected, (case["file"], comparable(row), expected)


def check_iceberg(cases: list[dict[str, Any]], folder: Path) -> None:
    import duckdb
    from pyiceberg.table import StaticTable

    database = duckdb.connect(config={"extension_directory": str(folder), "autoinstall_known_extensions": False})
    for name in ["avro", "iceberg"]:
        package = Path(str(files(f"duckdb_extension_{name}")))
        database.install_extension(str(next(package.rglob("*.duckdb_extension"))))
        database.load_extension(name)
    for case in cases:
        print(case, file=sys.stderr)
        scan = StaticTable.from_metadata(case["file"]).scan(row_filter=case["filter"])
        rows = sorted(scan.to_arrow().to_pylist(), key=lambda row: row["_offset"])
        assert [row["_offset"] for row in rows] == case["offsets"], rows
        assert len(list(scan.plan_files())) == case["files"]
        query = f"SELECT * FROM iceberg_scan(?) WHERE {case['filter']} ORDER BY _offset"
        other = database.execute(query, [case["file"]]).to_arrow_table().to_pylist()
        assert other == rows, (other, rows)


if __name__ == "__main__":
    path = Path(sys.argv[2])
    if sys.argv[1] == "parquet":
        check_parquet(json.loads(path.read_bytes()))
    else:
        check_iceberg(json.loads(path.read_bytes()), path.parent)
