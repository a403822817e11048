"""Connections, ApiVersions, Metadata, and the requests that describe the cluster."""

import struct

from batches import batch
from builders import metadata, only, produce
from session import Request, Session, scenario


@scenario
def api_versions(s: Session) -> None:
    def check(step: str, version: int, name: str = "client", software_version: str = "1.0") -> None:
        response = s.call(Request("ApiVersions", version, client_software_name=name, client_software_version=software_version))
        s.keep(step, {"error_code": response["error_code"], "api_keys": [api for api in response["api_keys"] if api["api_key"] == 18]})

    for version in [0, 1, 2, 3, 4, 99]:
        check(f"v{version}", version)
    s.keep("newest versions", {str(api["api_key"]): api["max_version"] for api in s.call(Request("ApiVersions", 0))["api_keys"]})
    check("empty name", 3, name="")
    check("name with a space", 3, name="my client")
    check("invalid version", 3, software_version="1.0-")


@scenario
def frames(s: Session) -> None:
    request = Request("DeleteGroups", 0)
    frame = request.frame()
    cases = {
        "empty": b"",
        "part of the header": frame[:6],
        "unknown API": struct.pack(">h", 999) + frame[2:],
        "unknown version": frame[:2] + struct.pack(">h", 99) + frame[4:],
        "negative version": frame[:2] + struct.pack(">h", -1) + frame[4:],
        "incomplete body": frame[:-1],
        "bytes after the body": frame + b"abc",
        "null instead of a list": frame[:-4] + struct.pack(">i", -1),
        "list longer than the request": frame[:-4] + struct.pack(">i", 1000),
        "null client id": frame[:8] + struct.pack(">h", -1) + frame[-4:],
        "empty client id": request.codec.request({}, client_id=b""),
        "client id that is not UTF-8": request.codec.request({}, client_id=b"\xff"),
        "long client id": request.codec.request({}, client_id=b"c" * 32767),
    }
    for step, changed in cases.items():
        s.keep(step, s.call(request, changed))
    flexible = Request("DeleteGroups", 2)
    s.keep("unknown tagged field", s.call(flexible, flexible.frame()[:-1] + b"\x01\x09\x02ab"))
    s.check("null instead of a string", Request("DeleteGroups", groups_names=[None]))
    s.check("name that is not UTF-8", Request("DeleteTopics", 5, topic_names=[b"\xff"], timeout_ms=10_000))
    s.check("handshake without SASL", Request("SaslHandshake", mechanism="PLAIN"))
    s.check("login without SASL", Request("SaslAuthenticate", auth_bytes=b"\0user\0password"))


@scenario
def topic_metadata(s: Session) -> None:
    topic, other, unknown = s.topic(), s.topic("other", 2), s.name("unknown")
    for version in range(14):
        s.check(f"v{version}", metadata(topic, *[unknown] * (version >= 4), version=version))
    s.keep("all in v0", only(s.call(metadata(version=0)), "topics", "name", s.prefix))
    s.keep("all", only(s.call(Request("Metadata", topics=None)), "topics", "name", s.prefix))
    s.check("no topics", metadata())
    s.check("topic twice", metadata(topic, topic, unknown, unknown))
    for create in [False, True]:
        s.check(f"invalid names, creation {create}", metadata("", ".", "a b", "ä", "x" * 250, topic, allow_auto_topic_creation=create))
    s.check("operations", metadata(topic, unknown, version=10, include_cluster_authorized_operations=True, include_topic_authorized_operations=True))
    known = {"topic_id": s.topic_ids[topic], "name": None}
    cases = {
        "id": [known],
        "id twice": [known, known],
        "unknown id": [known, {"topic_id": b"u" * 16, "name": None}],
        "id and the name of another topic": [{**known, "name": other}],
        "one id and one name": [known, {"name": unknown}],
        "neither id nor name": [{"name": None}],
    }
    for step, topics in cases.items():
        s.check(step, metadata(topics=topics))
    s.check("id in v11", Request("Metadata", 11, topics=[known]))


@scenario
def automatic_creation(s: Session) -> None:
    topic = s.name("t")
    s.check("first request", metadata(topic, allow_auto_topic_creation=True))
    s.keep("later", s.until(metadata(topic), lambda response: response["topics"][0]["error_code"] == 0))
    s.topic("a.b")
    s.check("colliding name", metadata(s.name("a_b"), allow_auto_topic_creation=True))


@scenario
def topic_partitions(s: Session) -> None:
    first, second, unknown = s.topic("a", 3), s.topic("b", 2), s.name("unknown")

    def request(*names: str, limit: int = 2000, cursor: tuple[str, int] | None = None) -> Request:
        start = cursor and {"topic_name": cursor[0], "partition_index": cursor[1]}
        return Request("DescribeTopicPartitions", topics=[{"name": name} for name in names], response_partition_limit=limit, cursor=start)

    s.check("known and unknown", request(second, unknown))
    s.check("invalid name", request("a b"))
    s.check("topic twice", request(second, second))
    for limit in [-1, 0, 2, 3, 4, 5]:
        s.check(f"limit {limit}", request(second, first, limit=limit))
    for name, partition in [("a", 2), ("a", 3), ("a", 9), ("a", -1), ("b", 1), ("unknown", 0)]:
        s.check(f"cursor {name} {partition}", request(first, second, cursor=(s.name(name), partition)))
    s.check("all from a cursor", request(limit=2, cursor=(first, 2)))


@scenario
def description(s: Session) -> None:
    for version in range(3):
        s.check(f"v{version}", Request("DescribeCluster", version))
    s.check("operations", Request("DescribeCluster", include_cluster_authorized_operations=True))
    for endpoint in [0, 2, 3]:
        s.check(f"endpoint type {endpoint}", Request("DescribeCluster", endpoint_type=endpoint))


@scenario
def log_directories(s: Session) -> None:
    topic = s.topic(partitions=2)
    s.call(produce(topic, batch()))
    for version in range(1, 5):
        s.check(f"v{version}", Request("DescribeLogDirs", version, topics=[{"topic": topic, "partitions": [0, 1]}]))
    s.check("no topics", Request("DescribeLogDirs", topics=[]))
    s.check("no partitions", Request("DescribeLogDirs", topics=[{"topic": topic}]))
    odd = [{"topic": topic, "partitions": [1, 1, 2, -1]}, {"topic": s.name("unknown"), "partitions": [0]}, {"topic": "a b", "partitions": [0]}]
    s.check("odd elements", Request("DescribeLogDirs", topics=odd))
    response = s.call(Request("DescribeLogDirs", topics=None))
    s.keep("all", {**response, "results": [only(result, "topics", "name", s.prefix) for result in response.get("results", [])]})


@scenario
def empty_lists(s: Session) -> None:
    anything = {"resource_name_filter": None, "principal_filter": None, "host_filter": None}
    for version in range(1, 4):
        s.check(f"ACLs v{version}", Request("DescribeAcls", version, resource_type_filter=1, operation=1, permission_type=1, **anything))
    for version in range(2):
        s.check(f"quotas v{version}", Request("DescribeClientQuotas", version))
    filters: dict[str, list[tuple[str, int, str | None]]] = {
        "a user": [("user", 0, "alice")],
        "the default user": [("user", 1, None)],
        "any user and client": [("user", 2, None), ("client-id", 2, None)],
        "an unknown type": [("group", 2, None)],
        "an empty type": [("", 2, None)],
        "a type twice": [("user", 2, None), ("user", 1, None)],
        "a user and an address": [("user", 2, None), ("ip", 2, None)],
        "an exact match without a name": [("user", 0, None)],
        "the default with a name": [("user", 1, "alice")],
        "an unknown kind of match": [("user", 3, None)],
    }
    for step, parts in filters.items():
        components = [{"entity_type": kind, "match_type": match, "match": name} for kind, match, name in parts]
        s.check(f"quotas of {step}", Request("DescribeClientQuotas", components=components))
    s.check("reassignments", Request("ListPartitionReassignments"))
    topics = [{"name": name, "partition_indexes": [0, 9]} for name in [s.topic(), s.name("unknown")]]
    s.check("reassignments of topics", Request("ListPartitionReassignments", topics=topics))
