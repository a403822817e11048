"""Writes topics, groups, producers and principals over HTTP. All names start with the name of the round."""

from api import Api
from contents import Contents, Request

HOUR_MS = 3_600_000


def write_records(api: Api, contents: Contents, name: str) -> None:
    # With the small limits of the cluster, these segments become merged objects and manifest pages.
    api.create_topic(f"{name}-many")
    for number in range(24):
        api.append(f"{name}-many", {"key": str(number), "value": f"{number}: one record in its segment".ljust(400), "headers": [["h", "v"]]})
    api.call("DELETE", f"/v1/topics/{name}-many/partitions/0/records?before=5")

    api.create_topic(f"{name}-bytes", {"message.timestamp.type": "LogAppendTime"})
    binary = {"key": "AP8Q", "value": "AAECAwT/", "headers": [["h", "AA=="], ["h", None]]}
    api.append(f"{name}-bytes", binary, {"value": ""}, {"key": "", "value": None}, query="?encoding=base64")
    api.call("PUT", f"/v1/topics/{name}-bytes/partitions/0/fencing-token", {"token": "owner-1"})
    contents.expect("stable", f"/v1/topics/{name}-bytes/partitions/0/fencing-token")

    api.create_topic(f"{name}-compacted", {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}, partitions=2)
    for step in range(4):
        api.append(f"{name}-compacted", *({"key": f"k{number}", "value": str(step)} for number in range(step, 7)))
    api.append(f"{name}-compacted", {"key": "k3", "value": None})

    api.create_topic(f"{name}-brief", {"retention.ms": str(HOUR_MS)})
    api.append(f"{name}-brief", {"value": "kept for an hour"})

    # The key belongs in partition 3, and also has a value in another one.
    api.create_topic(f"{name}-strays", partitions=4)
    api.append(f"{name}-strays", {"key": "tenant-1", "value": "stray", "partition": 0})
    api.append(f"{name}-strays", {"key": "tenant-1", "value": "newer"})

    if contents.minor >= 2:
        api.create_topic(f"{name}-small", {"append.durability": "quorum"})
        for number in range(3):
            api.append(f"{name}-small", {"value": f"small {number}"})


def write_clients(api: Api, contents: Contents, name: str) -> None:
    topic = f"{name}-many"
    sequenced = {"carnax-producer-id": f"{name}-writer", "carnax-producer-epoch": "0", "carnax-sequence": "0"}
    for headers in [sequenced, {"idempotency-key": f"{name}-order"}]:
        body = {"records": [{"topic": topic, "partition": 0, "value": "once"}]}
        api.call("POST", "/v1/append", body, headers)
        contents.requests.append(Request("duplicate", "/v1/append", body, headers))

    api.call("POST", f"/v1/groups/{name}-billing/offsets", {"offsets": [{"topic": topic, "partition": 0, "offset": 9}]})
    contents.expect("offsets", f"/v1/groups/{name}-billing/offsets")

    grant = {"operations": ["read"], "topics": {"name": topic}}
    contents.tokens[topic] = api.call("POST", "/v1/tokens", {"description": name, "grants": [grant]})["token"]


def write_administration(api: Api, contents: Contents, name: str) -> None:
    """Needs version 0.4."""
    api.create_topic(f"{name}-people")
    api.append(f"{name}-people", {"key": "erased", "value": "a"}, {"key": "kept", "value": "b"})
    api.call("POST", f"/v1/topics/{name}-people/erasures", {"keys": ["erased"]})

    api.create_topic(f"{name}-mistake")
    api.append(f"{name}-mistake", {"value": "recoverable"})
    api.call("DELETE", f"/v1/topics/{name}-mistake")

    api.call("PATCH", f"/v1/users/{name}", {"password": "a password of public test data"})
    acl = {"principal": f"User:{name}", "resource_type": "topic", "pattern": "literal", "name": f"{name}-many"}
    api.call("POST", "/v1/acls", {"add": [acl | {"operation": "read", "permission": "allow"}]})
    if contents.minor >= 5:
        api.call("PUT", f"/v1/disabled-principals/User:{name}-ann", {"reason": "laptop stolen"})
