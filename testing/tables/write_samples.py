"""Stores small tables that the servers of a release have written, for the frontend's tests of their migrations.

Each sample is compressed JSON with the configuration of a topic, its appends, and all files of its table. Each append is one export.
"""

import argparse
import base64
import gzip
import json
import pathlib
import time
from typing import Any

from harness import servers
from harness.servers import Cluster

OUTPUT = pathlib.Path(__file__).resolve().parents[2] / "frontend/tests/golden/tables"
COMPACTED = {"cleanup.policy": "compact"}
# Time travel selects a moment in the middle of the pause before an append.
PAUSE_SECONDS = 2

Record = dict[str, Any]


def record(key: str, n: int, partition: int = 0) -> Record:
    return {"partition": partition, "key": key, "value": json.dumps({"n": n})}


def similar_keys(partition: int) -> list[Record]:
    """With the partition as the seed of their hash, many of these keys collide."""
    return [record(f"{n // 10}000{n % 10}", partition * 100 + n, partition) for n in range(100)]


SAMPLES = {
    "plain": ({}, [[record("a", 0)], [record("b", 1)], [record("c", 2)]]),
    "compacted": (COMPACTED, [[record("a", 0), record("b", 2)], [record("a", 1)]]),
    "similar-keys": (COMPACTED, [similar_keys(0), similar_keys(1)]),
}


def write(cluster: Cluster, name: str) -> dict[str, Any]:
    frontend = cluster.frontends[0]
    entries, appends = SAMPLES[name]
    config = entries | {"table.mode": "columns", "retention.ms": "-1"}
    frontend.call("PUT", f"/v1/topics/{name}", {"partitions": 2, "config": config})

    moments = []
    for records in appends:
        time.sleep(PAUSE_SECONDS / 2)
        moments.append(time.time_ns() // 1_000_000)
        time.sleep(PAUSE_SECONDS / 2)
        frontend.call("POST", f"/v1/topics/{name}/records", {"records": records})
        frontend.call("GET", f"/iceberg/v1/namespaces/topics/tables/{name}")

    objects = cluster.folder / "objects"
    folder = pathlib.Path(frontend.call("GET", f"/v1/tables/{name}")["location"].removeprefix("file://"))
    paths = sorted(path for path in folder.rglob("*") if path.is_file())
    files = {str(path.relative_to(objects)): base64.b64encode(path.read_bytes()).decode() for path in paths}
    return {"config": config, "appends": appends, "moments_before_appends": moments, "files": files}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="version of the release, such as 0.5")
    parser.add_argument("released", type=pathlib.Path, help="folder with its servers")
    parser.add_argument("samples", nargs="+", choices=SAMPLES)
    arguments = parser.parse_args()

    # Without a worker, only the loads commit versions.
    with servers.on_folder(arguments.released.resolve(), 1, "--roles", "serve") as cluster:
        for name in arguments.samples:
            sample = json.dumps(write(cluster, name)).encode()
            (OUTPUT / f"{arguments.version}-{name}.json.gz").write_bytes(gzip.compress(sample, mtime=0))


if __name__ == "__main__":
    main()
