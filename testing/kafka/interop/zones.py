"""The cluster of the tests: two frontends in two zones, which require TLS and a token."""

from collections.abc import Iterable, Iterator
from typing import Any

from clients import NULL, Record
from harness.servers import Cluster, Server

ZONES = ["zone-a", "zone-b"]
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
PARTITIONS = 4


def secure(cluster: Cluster) -> None:
    """Prepares the frontends before their start."""
    cluster.require_tls()
    for frontend, zone in zip(cluster.frontends, ZONES, strict=True):
        frontend.arguments += ["--zone", zone]


def login(cluster: Cluster, token: str, mechanism: str = "PLAIN") -> dict[str, str]:
    """The variables of a client."""
    return {
        "KAFKA_SERVERS": cluster.bootstrap_servers(),
        "KAFKA_CA": str(cluster.folder / "ca.pem"),
        "KAFKA_MECHANISM": mechanism,
        "KAFKA_USER": token.split("_")[1],
        "KAFKA_PASSWORD": token,
    }


def create_token(cluster: Cluster, prefix: str) -> str:
    """The token of an application, for the topics and groups with a prefix."""
    grants = [{"operations": ["read", "write"], "topics": {"prefix": prefix}}, {"operations": ["group"], "groups": {"prefix": prefix}}]
    return str(cluster.frontends[0].call("POST", "/v1/tokens", {"grants": grants})["token"])


class Topic:
    """A new topic, as the HTTP API shows it."""

    def __init__(self, cluster: Cluster, name: str, partitions: int = PARTITIONS, config: dict[str, str] | None = None) -> None:
        self.cluster, self.name = cluster, name
        self.ends = dict.fromkeys(range(partitions), 0)
        self.frontend.call("PUT", f"/v1/topics/{name}", {"partitions": partitions, "config": config or {}})

    @property
    def frontend(self) -> Server:
        return self.cluster.frontends[0]

    def append(self, records: Iterable[tuple[int, str, str | None]]) -> None:
        """Appends partitions, keys and values with one request."""
        body = {"records": [{"partition": partition, "key": key, "value": value} for partition, key, value in records]}
        self.frontend.call("POST", f"/v1/topics/{self.name}/records", body)

    def bounds(self, field: str) -> dict[int, int]:
        return {row["partition"]: row[field] for row in self.frontend.call("GET", f"/v1/topics/{self.name}")["partition_offsets"]}

    def read_all(self) -> list[Record]:
        self.ends = self.bounds("log_start_offset")
        return self.read_on()

    def read_on(self) -> list[Record]:
        """The records after those of the last call, by partition and offset."""
        return [record for partition, end in self.ends.items() for record in self.read_from(partition, end)]

    def read_from(self, partition: int, offset: int) -> Iterator[Record]:
        page: Any = {"caught_up": False, "next_offset": offset}
        while not page["caught_up"]:
            page = self.frontend.call("GET", f"/v1/topics/{self.name}/partitions/{partition}/records?offset={page['next_offset']}")
            for record in page["records"]:
                value = NULL if record["value"] is None else record["value"]
                headers = ",".join(f"{name}={content}" for name, content in record["headers"])
                yield Record(partition, record["offset"], record["timestamp"], record["key"], value, headers)
        self.ends[partition] = page["next_offset"]

    def check_received(self, received: list[Record], stored: list[Record], group: str) -> None:
        """A group has received these records once and in order, and has committed all that were read."""
        by_partition = sorted(received, key=lambda record: record.partition)
        for found, expected in zip(by_partition, stored, strict=False):
            assert found == expected, f"received {found}, expected {expected}"
        assert len(received) == len(stored), f"received {len(received)} records, expected {len(stored)}"
        assert self.committed(group) == self.ends, f"committed {self.committed(group)}, expected {self.ends}"

    def committed(self, group: str) -> dict[int, int]:
        offsets = self.frontend.call("GET", f"/v1/groups/{group}/offsets")["offsets"]
        return dict.fromkeys(self.ends, 0) | {row["partition"]: row.get("offset") or 0 for row in offsets}
