"""Reads the tokens that the manual advises, from its commands and from sentences such as "needs `read` on the topics"."""

import dataclasses
import pathlib
import re
from collections.abc import Iterator

# As in `read,write:topic/orders*` and `describe:cluster`.
WRITTEN = re.compile(r"\b([a-z,]+):(topic|group|cluster)\b/?([\w.*-]*)")
# As in "`read` and `write` on the topic".
DESCRIBED = re.compile(r"((?:`[a-z,]+`(?: and |, )?)+) on (?:the|its|their) (topic|group|queue|transactional id)")
FOR_WORKER = re.compile(r"\bworkers? needs?\b|--description \S*worker", re.IGNORECASE)


@dataclasses.dataclass(frozen=True, order=True)
class Grant:
    operation: str
    kind: str
    # Whether it covers all names. Otherwise, the test chooses the name.
    is_wildcard: bool = False

    def document(self, prefix: str) -> dict[str, object]:
        if self.operation == "admin":
            return {"operations": ["admin"]}
        resource = {"cluster": True} if self.kind == "cluster" else {f"{self.kind}s": {"prefix": "" if self.is_wildcard else prefix}}
        return {"operations": [self.operation], **resource}


@dataclasses.dataclass(frozen=True)
class Advice:
    grants: frozenset[Grant]
    is_for_worker: bool
    page: str = dataclasses.field(compare=False)

    def __str__(self) -> str:
        grants = " ".join(f"{grant.operation}:{grant.kind}" for grant in sorted(self.grants))
        return f"{'worker ' * self.is_for_worker}token of {self.page} ({grants})"


def read(root: pathlib.Path) -> list[Advice]:
    """Each combination of grants once."""
    pages = [page for page in sorted(root.glob("docs/**/*.md")) if page.relative_to(root).parts[1] != "dev"]
    found = []
    for page in [root / "README.md", *pages]:
        for statement in statements(page.read_text()):
            grants = set(grants_in(statement))
            is_for_worker = bool(FOR_WORKER.search(statement)) and any(grant.kind == "group" for grant in grants)
            # The manual names this grant of a worker separately.
            if is_for_worker:
                grants.add(Grant("read", "topic"))
            if grants:
                found.append(Advice(frozenset(grants), is_for_worker, page.relative_to(root).as_posix()))

    assert any(advice.is_for_worker for advice in found), "the manual no longer says what a worker needs"
    return list(dict.fromkeys(found))


def statements(page: str) -> Iterator[str]:
    """The commands, the rows of tables, and the sentences."""
    for number, part in enumerate(page.replace("\\\n", " ").split("```")):
        if number % 2:
            yield from (line for line in part.splitlines() if re.search("carnax .*(token create|acl add)", line) and "--deny" not in line)
        else:
            yield from (" ".join(sentence.split()) for sentence in re.split(r"(?<=\.)\s|\n(?=[\n|-])", part))


def grants_in(statement: str) -> Iterator[Grant]:
    if re.search(r"--grant '?admin\b", statement):
        yield Grant("admin", "cluster")
    for operations, kind, name in WRITTEN.findall(statement):
        yield from (Grant(operation, kind, name == "*") for operation in operations.split(","))
    for operations, noun in DESCRIBED.findall(statement):
        kind = "topic" if noun == "topic" else "group"
        yield from (Grant(operation, kind) for operation in re.findall("[a-z]+", operations) if operation != "and")
