"""Deletes or truncates one object of a bucket, and puts it back on request."""

import contextlib
import dataclasses
import pathlib
import random

from steps import Value

PATTERNS = {"segment": "*/segments/*/*", "archive": "*/archive/*", "snapshot": "*/snapshot-parts/*/*", "document": "cluster/*"}
# Segments are listed twice, because most objects of a bucket are segments.
OBJECT_KINDS = ["segment", "segment", "archive", "snapshot", "document"]


@dataclasses.dataclass(frozen=True)
class Damage:
    bucket: Value
    kind: str
    is_truncated: bool


@dataclasses.dataclass(frozen=True)
class DamagedObject:
    bucket: pathlib.Path
    key: str
    content: bytes
    # None if the object is deleted.
    remains: bytes | None

    def is_damaged_in(self, bucket: pathlib.Path) -> bool:
        path = bucket / self.key
        return bucket.is_dir() and (not path.exists() or path.read_bytes() == self.remains)

    def put_back(self, bucket: pathlib.Path) -> None:
        """As from an older version of the object."""
        replace(bucket, self.key, self.content)


def inflict(damage: Damage, bucket: pathlib.Path, values: list[str], chance: random.Random) -> DamagedObject:
    """A segment is one that has some of the `values`. A young cluster has no snapshot, and loses an object of its archive instead."""
    choice, share = chance.random(), chance.random()
    while True:
        # The servers delete objects meanwhile.
        with contextlib.suppress(FileNotFoundError):
            paths = candidates(bucket, damage.kind, values) or candidates(bucket, "archive", values) or candidates(bucket, "snapshot", values)
            return damage_object(bucket, paths[int(choice * len(paths))], share if damage.is_truncated else None)


def damage_object(bucket: pathlib.Path, path: pathlib.Path, kept_share: float | None) -> DamagedObject:
    key, content = str(path.relative_to(bucket)), path.read_bytes()
    if kept_share is None:
        path.unlink()
        return DamagedObject(bucket, key, content, None)
    remains = content[: int(kept_share * len(content))]
    replace(bucket, key, remains)
    return DamagedObject(bucket, key, content, remains)


def candidates(bucket: pathlib.Path, kind: str, values: list[str]) -> list[pathlib.Path]:
    paths = sorted(bucket.glob(PATTERNS[kind]), key=lambda path: path.name)
    if kind == "segment":
        return [path for path in paths if any(value.encode() in path.read_bytes() for value in values)]
    if kind == "document":
        return paths
    # Only the backup of the last incarnation is in use.
    incarnations = [int(path.relative_to(bucket).parts[0]) for path in paths]
    return [path for path, incarnation in zip(paths, incarnations, strict=True) if incarnation == max(incarnations)]


def replace(bucket: pathlib.Path, key: str, content: bytes) -> None:
    """Readers never see a part of the new content."""
    temporary = bucket.with_suffix(".object")
    temporary.write_bytes(content)
    (bucket / key).parent.mkdir(parents=True, exist_ok=True)
    temporary.replace(bucket / key)
