"""Prints the CPU time and peak memory of conversions to Parquet. Usage: compare.py FILE.ndjson

Needs Linux and the package duckdb. Each figure is the median of three processes.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from statistics import median

DUCKDB = """
import duckdb, json, os, sys, time
output, source, copies = sys.argv[1:]
database = duckdb.connect(config={"threads": 1})
database.execute("SET enable_progress_bar = false")
startup = time.process_time()
database.read_json([source] * int(copies)).write_parquet(output, compression="zstd")
print(json.dumps({"startup": startup, "totals": {"file_bytes": os.path.getsize(output)}}))
"""


def build() -> str:
    command = ["cargo", "bench", "-p", "carnax-table", "--bench", "convert", "--no-run", "--message-format=json"]
    messages = map(json.loads, subprocess.check_output(command, cwd=Path(__file__).parent).splitlines())
    return str(next(message["executable"] for message in messages if message.get("executable")))


def measure(name: str, command: list[str], source: Path, copies: int) -> None:
    seconds, peaks = [], []
    for _ in range(3):
        with subprocess.Popen([*command, str(source), str(copies)], stdout=subprocess.PIPE) as process:
            _, status, usage = os.wait4(process.pid, 0)
            assert status == 0, f"{name} failed"
            result = json.loads(process.communicate()[0])
        assert not result["totals"].get("errors"), result
        seconds.append(usage.ru_utime + usage.ru_stime - result.get("startup", 0))
        peaks.append(usage.ru_maxrss / 1024)
    size, parquet = source.stat().st_size * copies / 1e6, result["totals"]["file_bytes"] / 1e6
    print(f"| {name} | {size:,.0f} | {size / median(seconds):,.0f} | {median(peaks):,.0f} | {parquet:,.1f} |", flush=True)


def generated() -> dict[str, Iterable[object]]:
    rng = random.Random(1)
    return {
        "5 of 1,000 columns": ({f"field{n}": rng.randrange(1000) for n in rng.sample(range(1000), 5)} for _ in range(500_000)),
        "compressible text": ({"text": f"{n}" + "a" * 500_000} for n in range(200)),
        "random text": ({"text": rng.randbytes(500).hex()} for _ in range(100_000)),
    }


def main(source: Path) -> None:
    carnax = [build()]
    print("| case | JSON, MB | MB per CPU second | peak memory, MiB | Parquet, MB |\n|---|--:|--:|--:|--:|")
    with tempfile.TemporaryDirectory() as folder:
        scratch = Path(folder) / "scratch"
        for copies in [1, 10]:
            measure("Carnax", carnax, source, copies)
            measure("DuckDB", [sys.executable, "-c", DUCKDB, str(scratch)], source, copies)
        for name, records in generated().items():
            with scratch.open("w") as file:
                file.writelines(json.dumps(record) + "\n" for record in records)
            measure(name, carnax, scratch, 10)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
