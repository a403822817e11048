"""Prints the notices of all crates that the programs of a release contain. It needs Cargo, and compiles nothing."""

import json
import re
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ["carnax-cli", "carnax-frontend", "carnax-lambda", "carnax-metadata-node"]
TARGETS = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"]
FEATURES = "carnax-frontend/opentelemetry,carnax-metadata-node/opentelemetry"
NOTICE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh|json|toml)$)", re.IGNORECASE)
INTRODUCTION = """Third-party software in Carnax

The programs contain the crates below, unmodified. The source code of each is available at its address, under the license named there. This
includes the crates under the Mozilla Public License 2.0 (https://mozilla.org/MPL/2.0/). The texts of the licenses follow the list.
Zstandard offers a choice between the BSD license and the GPL, and is used under the BSD license.

The programs also contain the Rust standard library (NOTICES-RUST.html), and sample flights from nycflights13 (CC0 1.0). Those for Linux
contain runtime code of Zig (MIT, copyright Zig contributors) and of LLVM (Apache-2.0 WITH LLVM-exception).
"""


def main() -> None:
    print(INTRODUCTION)
    crates_by_text = defaultdict(list)
    for crate in linked_crates():
        name = f"{crate['name']} {crate['version']}"
        print(f"{name}: {crate['license']}, https://crates.io/crates/{crate['name']}/{crate['version']}")
        texts = notices_of(Path(crate["manifest_path"]).parent)
        if not texts:
            print(f"    Published without a license file, by {', '.join(crate['authors']) or crate['repository']}. The standard text applies.")
        for text in texts:
            crates_by_text[text].append(name)

    for text, names in crates_by_text.items():
        print("", "=" * 80, *names, "-" * 80, text, sep="\n")


def linked_crates() -> list[dict[str, Any]]:
    """`cargo metadata` has the details, but also lists the dependencies of tests."""
    selection = [*(f"--package={name}" for name in PROGRAMS), *(f"--target={target}" for target in TARGETS)]
    tree = cargo("tree", "--edges=normal,no-proc-macro", "--prefix=none", *selection)
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = json.loads(cargo("metadata", "--format-version=1", *(f"--filter-platform={target}" for target in TARGETS)))
    crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    return [crates[key] for key in sorted(linked) if crates[key]["source"]]


def notices_of(crate: Path) -> list[str]:
    """Searches all folders, because bundled C libraries have their own notices."""
    files = [file for file in crate.rglob("*") if (NOTICE_FILE.match(file.name) or file.parent.name == "LICENSES") and file.is_file()]
    return sorted({file.read_text("utf-8", "replace").strip("\n") for file in files})


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--quiet", "--locked", "--color=never", "--features", FEATURES], cwd=ROOT, encoding="utf-8")


if __name__ == "__main__":
    main()
