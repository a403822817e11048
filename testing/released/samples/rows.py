"""Reads the rows of a table with PyIceberg, from a downloaded bucket."""

import pathlib
from typing import Any

from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.io.pyarrow import PyArrowFile, PyArrowFileIO
from pyiceberg.serializers import FromInputFile
from pyiceberg.table import StaticTable


class DownloadedFiles(PyArrowFileIO):
    def __init__(self, url: str, folder: pathlib.Path) -> None:
        super().__init__()
        self.url = url
        self.folder = folder

    def new_input(self, location: str) -> PyArrowFile:
        assert location.startswith(f"{self.url}/"), location
        return super().new_input(location.replace(self.url, str(self.folder), 1))


def read_rows(files: DownloadedFiles, metadata_location: str) -> list[dict[str, Any]]:
    """The numbers, texts and bytes of each row, by partition and offset."""
    metadata = FromInputFile.table_metadata(files.new_input(metadata_location))
    table = StaticTable(("sample",), metadata, metadata_location, files, NoopCatalog("sample"))
    rows = sorted(table.scan().to_arrow().to_pylist(), key=lambda row: (row["_partition_id"], row["_offset"]))
    return [simple_columns(row) for row in rows]


def simple_columns(row: dict[str, Any]) -> dict[str, Any]:
    decoded = {name: value.decode() if isinstance(value, bytes) else value for name, value in row.items()}
    return {name: value for name, value in decoded.items() if isinstance(value, int | str)}
