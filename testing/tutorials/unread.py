"""Fails if a page has commands that no test reads, or a test names commands that no page has. The reference and docs/dev are not checked.

A block is read if main.py follows its page, or a Python file has its name as a string. tasks.py and procedures.py read all console blocks of a page.
This does not prove that a test runs what it names.
"""

import ast
import os
import re
import sys
from collections.abc import Collection, Iterable, Mapping

from harness.page import ROOT, named_blocks
from tasks import task_pages

# The blocks that no test can run, with the reason.
NOT_RUNNABLE = {
    "../README.md#Build it": "builds the programs and runs the tests, which the tiers do themselves",
    "getting-started.md#Install": "builds the programs, which the suites get ready-made",
    "moving/mirrormaker.md#Configuration#2": "no package registry has MirrorMaker",
    "operate/aws.md#Endpoints#2": "logs in to a real instance; those of LocalStack are only records",
    "operate/aws.md#LocalStack": "needs the image of LocalStack and a Docker engine",
    "operate/monitoring.md#Logs and traces": "needs a second build of the servers, with other features",
    "operate/object-stores.md#IAM Identity Center": "signs in at AWS; the suite aws-profiles tests the profiles that result",
}
LANGUAGES = ["sh", "console"]
# No test would read these.
OTHER_SHELLS = ["bash", "shell", "zsh"]


def check(pages: Mapping[str, str], names: Collection[str], followed: Mapping[str, Collection[str]], exempt: Collection[str]) -> list[str]:
    """`followed` has the pages and sections of which a test reads all blocks, for each language."""
    findings = []
    existing: set[str] = set()
    unread: set[str] = set()
    for path, page in pages.items():
        findings += [f"expected sh or console: {name}" for language in OTHER_SHELLS for name in named_blocks(path, page, language)]
        for language in LANGUAGES:
            for name in named_blocks(path, page, language):
                existing.add(name)
                is_named = language == "sh" and name in names
                if not is_named and not {path, re.sub(r"#\d+$", "", name)} & set(followed[language]):
                    unread.add(name)

    findings += [f"no test reads {name}" for name in sorted(unread - set(exempt))]
    findings += [f"obsolete entry of NOT_RUNNABLE: {name}" for name in sorted(set(exempt) - unread)]
    # The anchors of links begin in lower case.
    return findings + [f"no page has the commands {name}" for name in sorted(set(names) - existing) if re.fullmatch(r"[\w/-]+\.md#[A-Z].*", name)]


def check_mistakes() -> None:
    pages = {"a.md": "# A\n\n```sh\n# Comment\n```\n\n1. Then:\n\n   ```sh\n   b\n   ```\n\n### B\n\n```console\n$ c\n```\n\n```bash\nd\n```\n"}
    assert check(pages, ["a.md#A", "a.md#B", "a.md#C"], {"sh": [], "console": []}, ["a.md#A"]) == [
        "expected sh or console: a.md#B",
        "no test reads a.md#A#2",
        "no test reads a.md#B",
        "obsolete entry of NOT_RUNNABLE: a.md#A",
        "no page has the commands a.md#C",
    ]


def strings(files: Iterable[str]) -> set[str]:
    sources = ((ROOT / file).read_text() for file in files)
    nodes = (node for source in sources if ".md" in source for node in ast.walk(ast.parse(source)))
    return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}


def find(*patterns: str) -> list[str]:
    return sorted(str(file.relative_to(ROOT)) for pattern in patterns for file in ROOT.glob(pattern))


def in_manual(path: str) -> str:
    """Names are relative to the folder of the manual."""
    return os.path.relpath(path, "docs")


def tutorials() -> set[str]:
    """The pages and sections that a suite gives to main.py."""
    code = "".join((ROOT / file).read_text() for file in find("testing/suites/test_suites.py", "testing/sdks/run.sh"))
    arguments = " ".join(re.findall(r"tutorials/main\.py(.*)", code))
    return set(map(in_manual, [*find("docs/tutorials/*.md"), *re.findall(r'[\w/-]+\.md(?:#[^"]+)?', arguments)]))


def main() -> None:
    check_mistakes()
    paths = [path for path in find("README.md", "docs/**/*.md") if not path.startswith(("docs/dev/", "docs/reference/"))]
    pages = {in_manual(path): (ROOT / path).read_text() for path in paths}
    # test_suites.py names sections by their paths.
    names = strings(file for file in find("testing/**/*.py") if not file.endswith(("/unread.py", "/test_suites.py")))
    followed = {"sh": tutorials(), "console": {*tutorials(), *map(in_manual, task_pages()), *strings(["testing/tutorials/procedures.py"])}}

    if findings := check(pages, names, followed, NOT_RUNNABLE):
        sys.exit("\n".join([*findings, "Run each block with `block` of testing/harness/page.py, or give a reason in testing/tutorials/unread.py."]))
    total = sum(len(named_blocks(path, page, language)) for path, page in pages.items() for language in LANGUAGES)
    print(f"Tests read {total - len(NOT_RUNNABLE)} of {total} blocks of commands.")


if __name__ == "__main__":
    main()
