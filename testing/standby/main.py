"""Checks a standby on real processes, with two S3 servers."""

import argparse
import importlib
import pathlib
import time

# Modules with a function `run(programs: pathlib.Path, seed: int, short: bool)`.
PARTS = ["planned", "forced", "chart", "mirrored"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("--only", action="append", choices=PARTS, help="run this part; repeatable")
    parser.add_argument("--seed", type=int, default=1, help="of the workload and the kills")
    parser.add_argument("--short", action="store_true", help="use one metadata node, few kills and no Java, and wait for no erasure")
    arguments = parser.parse_args()
    for part in arguments.only or PARTS:
        started = time.monotonic()
        importlib.import_module(part).run(arguments.programs.resolve(), arguments.seed, arguments.short)
        print(f"{part}: passed in {time.monotonic() - started:.0f} s with seed {arguments.seed}", flush=True)


if __name__ == "__main__":
    main()
