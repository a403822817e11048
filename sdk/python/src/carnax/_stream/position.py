"""The id of a stream, and the cursors within it."""

import dataclasses
import re
import secrets
import string
import urllib.parse
from typing import Self

from carnax._partitioner import murmur2, partition_of
from carnax._transport import Request, Transport, quoted


@dataclasses.dataclass(frozen=True)
class StreamId:
    """The key of a stream, and where it begins."""

    topic: str
    topic_id: str
    partition: int
    offset: int
    key: str

    @classmethod
    async def begin(cls, transport: Transport, topic: str, name: str) -> Self:
        """Chooses a new key. Its records can only follow the present end of its partition, so readers begin there."""
        response = await transport.send(Request("GET", f"/topics/{quoted(topic)}/offsets?at=latest"))
        key = f"{name}/{secrets.token_hex(6)}"
        end = response["offsets"][partition_of(key.encode(), len(response["offsets"]))]
        return cls(topic, response["topic_id"], end["partition"], end["offset"], key)

    @classmethod
    def parse(cls, text: str) -> Self:
        match = re.fullmatch(r"([\w.-]+)/(\w+)/(\d{1,5})/(\d{1,16})/((?:[^/%]|%[\dA-F]{2})+)", text, re.ASCII)
        if not match:
            raise ValueError("invalid stream id")
        return cls(match[1], match[2], int(match[3]), int(match[4]), urllib.parse.unquote(match[5], errors="strict"))

    def __str__(self) -> str:
        # JavaScript's encodeURIComponent keeps these characters.
        key = urllib.parse.quote(self.key, safe="!'()*")
        return f"{self.topic}/{self.topic_id}/{self.partition}/{self.offset}/{key}"

    def of_stop(self) -> Self:
        """The record that stops a stream has another key, so that the writer does not read its own chunks."""
        return dataclasses.replace(self, key=f"{self.key}/stop")

    def path(self, **parameters: str | int) -> str:
        """Reads the key from its beginning, unless the parameters have another offset."""
        query = {"key": self.key, "partition": self.partition, "offset": self.offset, "topic_id": self.topic_id} | parameters
        # In a signature for AWS, a plus is ambiguous.
        return f"/topics/{quoted(self.topic)}/records?{urllib.parse.urlencode(query, quote_via=urllib.parse.quote)}"

    def start(self) -> "Cursor":
        return Cursor(self.offset, 0, base36(murmur2(self.key.encode())))


@dataclasses.dataclass(frozen=True)
class Cursor:
    """The place after a chunk."""

    offset: int
    """The record that has the chunk."""
    chunk: int
    """The number of the next chunk."""
    tag: str
    """Distinguishes streams. Unlike the id, it gives no access, so browsers may see it."""

    @classmethod
    def parse(cls, text: str) -> Self:
        match = re.fullmatch(r"(\d{1,16})\.(\d{1,16})\.([\da-z]{1,7})", text, re.ASCII)
        if not match:
            raise ValueError("invalid cursor of a stream")
        return cls(int(match[1]), int(match[2]), match[3])

    def __str__(self) -> str:
        return f"{self.offset}.{self.chunk}.{self.tag}"


def base36(number: int) -> str:
    higher, digit = divmod(number, 36)
    return (base36(higher) if higher else "") + (string.digits + string.ascii_lowercase)[digit]
