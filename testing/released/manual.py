"""Writes the programs in the user manual and the READMEs of a release to files: `manual.py FOLDER_OF_RELEASE`.

They go to its folder `blocks`, with names such as `docs_log_rust_2.rs`. A fragment gets the declarations that its page takes for granted.
"""

import collections
import pathlib
import re
import sys

from harness.page import blocks

SUFFIXES = {"rust": "rs", "python": "py", "ts": "ts", "js": "js"}
RUST_PARAMETERS = "client: carnax::Client, mut consumer: carnax::GroupConsumer, order: String, handle: fn(carnax::consumer::ConsumedRecord)"
PYTHON_IMPORTS = "from collections.abc import Callable\nfrom typing import Any\n\nfrom carnax import Message, Queue, Record, Topic\n"
PYTHON_VARIABLES = {
    "docs/log/python.md": "orders: Topic",
    "docs/log/rules.md": "pandas: Any",
    "docs/queues/share-groups.md": "handle: Any",
    "docs/queues/single-jobs.md": "queue: Queue\norders: list[dict[str, str]]",
    "docs/queues/workers.md": "queue: Queue\nhandle: Callable[[Message], None]",
}


def completed(page: str, suffix: str, code: str) -> str:
    if suffix == "rs" and not re.search(r"^(async )?fn ", code, re.MULTILINE):
        return f"async fn fragment({RUST_PARAMETERS}) -> anyhow::Result<()> {{\n{code}Ok(())\n}}\n"
    if suffix == "py" and page in PYTHON_VARIABLES:
        return f"{PYTHON_IMPORTS}\n{PYTHON_VARIABLES[page]}\n{code}"
    return code


def main() -> None:
    [root] = map(pathlib.Path, sys.argv[1:])
    output = root / "blocks"
    output.mkdir()

    for path in [root / "README.md", *root.glob("sdk/**/*.md"), *root.glob("docs/**/*.md")]:
        page = path.relative_to(root).as_posix()
        if page.startswith("docs/dev/"):
            continue

        name = re.sub(r"\W", "_", page.removesuffix(".md")).lower()
        counts = collections.Counter[str]()
        for block in blocks(path.read_text(encoding="utf-8")):
            if suffix := SUFFIXES.get(block.language.partition(",")[0]):
                counts[suffix] += 1
                (output / f"{name}_{counts[suffix]}.{suffix}").write_text(completed(page, suffix, block.code), encoding="utf-8")


if __name__ == "__main__":
    main()
