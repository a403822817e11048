"""DescribeConfigs, AlterConfigs and IncrementalAlterConfigs."""

from typing import Any

from session import Request, Session, scenario

TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)


def describe(names: list[str], keys: list[str] | None, kind: int = TOPIC, **options: Any) -> Request:
    resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": keys} for name in names]
    return Request("DescribeConfigs", resources=resources, **options)


def replace(names: list[str], *entries: tuple[str, str | None], kind: int = TOPIC, **options: Any) -> Request:
    configs = [{"name": key, "value": value} for key, value in entries]
    return Request("AlterConfigs", resources=[{"resource_type": kind, "resource_name": name, "configs": configs} for name in names], **options)


def change(names: list[str], *entries: tuple[int, str, str | None], kind: int = TOPIC, **options: Any) -> Request:
    configs = [{"config_operation": operation, "name": key, "value": value} for operation, key, value in entries]
    resources = [{"resource_type": kind, "resource_name": name, "configs": configs} for name in names]
    return Request("IncrementalAlterConfigs", resources=resources, **options)


def keep_result(s: Session, step: str, request: Request, topic: str, keys: list[str]) -> None:
    """Keeps the error of a change, and the values that the topic has afterwards."""
    [result] = s.call(request)["responses"]
    entries = s.call(describe([topic], keys))["results"][0]["configs"]
    values = [f"{entry['name']}={entry['value']} (source {entry['config_source']})" for entry in entries]
    s.keep(step, {"error_code": result["error_code"], "values": values})


@scenario
def defaults(s: Session) -> None:
    for entry in s.call(describe([s.topic()], None, include_synonyms=True))["results"][0]["configs"]:
        s.keep(entry.pop("name"), entry)


@scenario
def description(s: Session) -> None:
    topic, keys = s.topic(config={"retention.ms": "1000000"}), ["retention.ms", "cleanup.policy"]
    for version in range(1, 5):
        s.check(f"v{version}", describe([topic, s.name("unknown")], keys, version=version))
    s.check("synonyms", describe([topic], keys, include_synonyms=True))
    s.check("no resources", describe([], None))
    s.check("unknown key and key twice", describe([topic], ["unknown", "retention.ms", "retention.ms"]))
    s.check("invalid names", describe(["", "a b"], keys))
    s.check("topic twice", describe([topic, topic], keys[:1]))
    s.keep("no keys", {"has entries": bool(s.call(describe([topic], []))["results"][0]["configs"])})
    for kind in [0, 3, BROKER_LOGGER, CLIENT_METRICS, GROUP]:
        s.check(f"resource type {kind}", describe([s.name("x")], ["unknown"], kind))


@scenario
def broker(s: Session) -> None:
    keys = ["auto.create.topics.enable", "num.partitions", "default.replication.factor", "delete.topic.enable", "message.max.bytes"]
    keys += ["log.cleanup.policy", "log.retention.ms", "log.retention.hours", "log.retention.bytes", "log.message.timestamp.type"]
    keys += ["min.insync.replicas", "compression.type", "offsets.retention.minutes", "offset.metadata.max.bytes"]
    keys += ["group.min.session.timeout.ms", "group.max.session.timeout.ms"]
    entries = {entry["name"]: entry for entry in s.call(describe([str(s.normalizer.broker)], keys, BROKER))["results"][0]["configs"]}
    for key in filter(entries.__contains__, keys):
        s.keep(key, {"value": entries[key]["value"], "config_type": entries[key]["config_type"]})
    s.check("defaults of the cluster", describe([""], ["log.retention.ms"], BROKER))
    s.check("another broker", describe(["77"], keys[:1], BROKER))
    s.check("name that is no number", describe(["x"], keys[:1], BROKER))
    s.check("change", change([""], (SET, "log.retention.ms", "1000000"), kind=BROKER, validate_only=True))


VALUES = {
    "cleanup.policy": ["compact", "delete,compact", " compact , delete ", "compact,compact", "", "Compact", "compact,", "none"],
    "retention.ms": ["-1", "0", "-2", " 5000000 ", "+5000000", "05000000", "9223372036854775807", "9223372036854775808", "1.0", "1e3", "", "x"],
    "retention.bytes": ["-1", "-2", "0"],
    "max.message.bytes": ["0", "-1", "10485760", "2147483647", "2147483648"],
    "min.cleanable.dirty.ratio": ["0", "1", ".5", "1.0E-4", "0.5d", "1.1", "-0.1", "NaN"],
    "delete.retention.ms": ["0", "-1"],
    "min.compaction.lag.ms": ["0", "-1"],
    "max.compaction.lag.ms": ["1", "0"],
    "message.timestamp.type": ["LogAppendTime", "logappendtime"],
    "message.timestamp.before.max.ms": ["0", "-1"],
    "message.timestamp.after.max.ms": ["9223372036854775807", "-1"],
    "compression.type": ["zstd", "uncompressed", "none", "GZIP"],
    "compression.gzip.level": ["9", "0", "10"],
    "compression.zstd.level": ["22", "23"],
    "min.insync.replicas": ["2", "0", "x"],
    "segment.bytes": ["1048576", "1024", "13", "2147483648"],
    "segment.ms": ["1", "0"],
    "flush.messages": ["1", "0"],
    "preallocate": ["TRUE", "yes"],
    "unclean.leader.election.enable": ["true"],
    "leader.replication.throttled.replicas": ["*", "0:1,1:1", "x"],
    "remote.storage.enable": ["false", "true"],
    "remote.log.copy.disable": ["true"],
    "local.retention.ms": ["1000", "-3"],
    "message.format.version": ["3.0"],
    "message.downconversion.enable": ["true"],
    "unknown": ["1"],
    "": ["1"],
}


@scenario
def values(s: Session) -> None:
    for number, (key, texts) in enumerate(VALUES.items()):
        topic = s.topic(f"t{number}")
        for text in texts:
            request = replace([topic], (key, text))
            if s.call(replace([topic], (key, text), validate_only=True))["responses"][0]["error_code"] == 0:
                keep_result(s, f"{key}={text}", request, topic, [key])
            else:
                s.keep(f"{key}={text}", {"error_code": s.call(request)["responses"][0]["error_code"]})


@scenario
def at_creation(s: Session) -> None:
    cases: dict[str, list[tuple[str, str | None]]] = {
        "unknown key": [("unknown", "1")],
        "invalid value": [("retention.ms", "x")],
        "null": [("retention.ms", None)],
        "key twice": [("retention.ms", "1000000"), ("retention.ms", "2000000")],
        "minimum lag above the maximum": [("min.compaction.lag.ms", "2000"), ("max.compaction.lag.ms", "1000")],
    }
    for number, (step, entries) in enumerate(cases.items()):
        configs = [{"name": key, "value": value} for key, value in entries]
        topic = {"name": s.name(f"t{number}"), "num_partitions": 1, "replication_factor": 1, "configs": configs}
        s.check(step, Request("CreateTopics", 4, topics=[topic]))


@scenario
def replacement(s: Session) -> None:
    topic, keys = s.topic(config={"retention.bytes": "5000000"}), ["retention.ms", "retention.bytes"]
    for version in range(3):
        s.check(f"v{version}", replace([topic, s.name("unknown")], ("retention.ms", "1000000"), version=version))
    steps = {
        "only validated": replace([topic], ("retention.ms", "2000000"), validate_only=True),
        "good and bad": replace([topic], ("retention.ms", "2000000"), ("retention.bytes", "x")),
        "key twice": replace([topic], ("retention.ms", "2000000"), ("retention.ms", "3000000")),
        "null": replace([topic], ("retention.ms", None)),
        "value of the default": replace([topic], ("retention.bytes", "-1")),
        "nothing": replace([topic]),
    }
    for step, request in steps.items():
        keep_result(s, step, request, topic, keys)
    s.check("no resources", replace([]))
    s.check("invalid names", replace(["", "a b"]))
    s.check("unknown resource type", replace([topic], kind=3))


@scenario
def changes(s: Session) -> None:
    topic, policy, retention = s.topic(), "cleanup.policy", "retention.ms"
    for version in range(2):
        s.check(f"v{version}", change([topic, s.name("unknown")], (SET, retention, "1000000"), version=version))
    steps: dict[str, list[tuple[int, str, str | None]]] = {
        "nothing": [],
        "append to the default": [(APPEND, policy, "compact")],
        "append again": [(APPEND, policy, "compact")],
        "append an invalid value": [(APPEND, policy, "x")],
        "subtract": [(SUBTRACT, policy, "delete")],
        "subtract a missing value": [(SUBTRACT, policy, "x")],
        "append a list": [(APPEND, policy, "delete,compact")],
        "append to a number": [(APPEND, retention, "1")],
        "append null": [(APPEND, policy, None)],
        "set null": [(SET, retention, None)],
        "key twice": [(SET, retention, "2000000"), (DELETE, retention, None)],
        "good and bad": [(SET, retention, "2000000"), (SET, "unknown", "1")],
        "unknown operation": [(9, retention, "2000000")],
        "delete an unknown key": [(DELETE, "unknown", None)],
        "delete with a value": [(DELETE, retention, "x"), (DELETE, policy, None)],
        "delete again": [(DELETE, retention, None)],
        "subtract the last value": [(SUBTRACT, policy, "delete")],
    }
    for step, entries in steps.items():
        keep_result(s, step, change([topic], *entries), topic, [policy, retention])
    keep_result(s, "only validated", change([topic], (SET, retention, "5"), validate_only=True), topic, [retention])
    s.check("no resources", change([]))
    s.check("invalid names", change(["", "a b"], (SET, retention, "1")))
    s.check("topic twice", change([topic, topic], (SET, retention, "1")))
    s.check("unknown resource type", change([topic], (SET, retention, "1"), kind=3))
    s.check("group", change([s.name("g")], (SET, "consumer.session.timeout.ms", "50000"), kind=GROUP, validate_only=True))
