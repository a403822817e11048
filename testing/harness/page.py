"""Reads the code blocks of the manual. In a tutorial, every block is a step, so none can be left untested.

| block                              | step                                                                |
|------------------------------------|---------------------------------------------------------------------|
| any, after "Save this as `NAME`:"  | writes the file                                                     |
| sh                                 | starts a server, which runs until the tutorial ends                 |
| console                            | runs each line with "$ ", and compares its output; "…" is any text  |
| text                               | waits for this text in the browser, after "Open <URL>" on that page |

A task page also has fragments of programs, so only its files and console blocks are steps. Its sh blocks need surroundings, such as a bucket. A test
that provides them gets the text from `block`.

| in a console block                        | meaning                                                      |
|-------------------------------------------|--------------------------------------------------------------|
| a line with "> " after a command          | continues the command                                        |
| the comment "# repeat until" in a command | it runs again until its output matches                       |
| a line of output that is only "…"         | any further lines                                            |
| a line of output that starts "error: "    | the command must fail                                        |
| "^C" as the last line of output           | the command is interrupted when the output before it matches |
"""

import dataclasses
import pathlib
import re
import textwrap
from collections.abc import Mapping

ROOT = pathlib.Path(__file__).resolve().parents[2]


@dataclasses.dataclass(frozen=True)
class Block:
    # The last heading before the block, of any level.
    heading: str
    # The text since the previous block.
    prose: str
    language: str
    code: str


@dataclasses.dataclass(frozen=True)
class File:
    name: str
    text: str


@dataclasses.dataclass(frozen=True)
class Server:
    command: str


@dataclasses.dataclass(frozen=True)
class Command:
    command: str
    output: str

    def must_fail(self) -> bool:
        return any(line.startswith("error: ") for line in self.output.splitlines())


@dataclasses.dataclass(frozen=True)
class View:
    url: str | None
    text: str


Step = File | Server | Command | View
SAVE = r"Save\sthis\sas\s`([\w.]+)`:\s*$"


def read(name: str) -> str:
    """A page, or with `FILE#HEADING` only that section."""
    path, _, heading = name.partition("#")
    page = pathlib.Path(path).read_text()
    if not heading:
        return page
    _, rest = page.split(f"\n## {heading}\n")
    return rest.partition("\n## ")[0]


def blocks(page: str) -> list[Block]:
    """They can be indented, as in a numbered list."""
    found: list[Block] = []
    heading = ""
    parts = re.split(r"^ *```(.*)\n((?s:.*?))^ *```$", page, flags=re.MULTILINE)
    for prose, language, code in zip(parts[::3], parts[1::3], parts[2::3], strict=False):
        heading = [heading, *re.findall(r"^#+ (.*)", prose, re.MULTILINE)][-1]
        found.append(Block(heading, prose, language, textwrap.dedent(code)))

    assert 2 * len(found) == page.count("```"), "a code block is not closed"
    return found


def named_blocks(path: str, page: str, language: str) -> dict[str, str]:
    """The code by its name: `FILE#HEADING` for the first block of this language below a heading, then `FILE#HEADING#2`, and so on."""
    named = {}
    headings = []
    for each in blocks(page):
        if each.language == language:
            headings.append(each.heading)
            number = headings.count(each.heading)
            named[f"{path}#{each.heading}" + (f"#{number}" if number > 1 else "")] = each.code
    return named


def block(name: str, places: Mapping[str, str] | None = None, language: str = "sh") -> str:
    """The code of a block, with the places of a test instead of the examples. Write the name as one literal, so that unread.py finds it.

    The file in the name is relative to the manual. Each example must occur, or a command could reach another machine.
    """
    path = name.partition("#")[0]
    code = named_blocks(path, (ROOT / "docs" / path).read_text(), language)[name]
    for example, place in (places or {}).items():
        assert example in code, f"{name} lacks {example}"
        code = code.replace(example, place)
    return code


def parse(page: str) -> list[Step]:
    steps: list[Step] = []
    for each in blocks(page):
        if name := re.search(SAVE, each.prose):
            steps.append(File(name[1], each.code))
        elif each.language == "sh":
            steps.append(Server(each.code.strip()))
        elif each.language == "console":
            steps += commands(each.code)
        elif each.language == "text":
            url = re.search(r"Open\s<(.+?)>", each.prose)
            steps.append(View(url[1] if url else None, each.code.strip()))
        else:
            raise AssertionError(f"this block is not a step:\n{each.code}")

    assert steps, "the page has no steps"
    return steps


def parse_task(page: str) -> list[File | Command]:
    steps: list[File | Command] = []
    for each in blocks(page):
        if name := re.search(SAVE, each.prose):
            steps.append(File(name[1], each.code))
        elif each.language == "console":
            steps += commands(each.code)
    return steps


def commands(code: str) -> list[Command]:
    assert code.startswith("$ "), f"this block does not start with a command:\n{code}"
    found = []
    for entry in re.split(r"^\$ ", code, flags=re.MULTILINE)[1:]:
        command, output = re.split(r"\n(?!> )", entry, maxsplit=1)
        found.append(Command(command.replace("\n> ", "\n"), output))
    return found


def matches(shown: str, actual: str) -> bool:
    """An ellipsis stands for a part of one line, or alone for one or more lines."""
    lines = ["(?s:.*)" if line == "…" else ".*".join(map(re.escape, line.split("…"))) for line in shown.strip().split("\n")]
    return re.fullmatch("\n".join(lines), actual.strip()) is not None
