"""Collects wrong results by their kind, so that one run shows all of them."""

import enum
from collections import defaultdict

SHOWN_MAX = 12


class Kind(enum.Enum):
    BROWSER = "a web page is obeyed"
    FIRST_TOKEN = "the first token leaves the cluster open"
    UNENFORCED = "a credential is stored, but not enforced"
    NODE = "a local process can use a node or its files"
    WORKER = "a worker can damage its queue"
    RESTORE = "a restore can undo a change of access"
    PERMISSION = "a request has the wrong permission"


class Findings:
    def __init__(self) -> None:
        self.texts: dict[Kind, list[str]] = defaultdict(list)

    def check(self, is_right: object, kind: Kind, text: str) -> None:
        if not is_right:
            self.texts[kind].append(text)

    def report(self, is_complete: bool) -> None:
        for kind, texts in self.texts.items():
            print(f"{kind.value}: {len(texts)} findings")
            for text in texts if is_complete else texts[:SHOWN_MAX]:
                print(f"  {text}")
