"""Compares two views of a cluster. Only the fields in this file may differ."""

import fnmatch
from collections.abc import Iterator

from view import View

MISSING = "(missing)"
CATALOG = "/iceberg/v1/namespaces/{namespace}/tables/{topic}"
# Each reason has patterns of a route and a field, in which `#` stands for the elements of a list. A pattern may continue with the
# rest of the message, and so apply to fewer cases.
Allowed = dict[str, list[str]]


def fields(route: str, *names: str) -> list[str]:
    return [f"{route} {name}" for name in names]


ALWAYS: Allowed = {
    "the promoted cluster has its own identity, servers, Raft log and bucket": [
        *fields("/v1/cluster", "object_store", "metadata.cluster", "metadata.incarnation", "metadata.nodes*", "metadata.answered_by"),
        *fields("/v1/cluster", "metadata.leader", "metadata.term", "metadata.applied", "metadata.backup_waiting_seconds"),
        "/v1/cluster/frontends frontends*",
        "/v1/cluster name",
        "/v1/cluster/name name",
    ],
    "the promoted cluster can have fewer nodes, between which records cross zones": fields("/v1/usage/small-appends", "*dollars"),
    "the former primary has had a fence and a standby": fields("/v1/cluster", "healthy", "reasons*", "concerns*"),
    "time passes": [
        *fields("/v1/cluster", "metadata.log_time", "notices*"),
        *fields("/v1/queues*", "*oldest_age_ms"),
        *fields("/v1/tables*", "*backlog_ms", "*last_event_age_ms"),
        *fields("/v1/transactions*", "*open_ms"),
        *fields("/v1/usage", "log_time"),
        *fields("/v1/cluster/maintenance", "log_time"),
    ],
    "the catalog dates a recent snapshot by the start of the query": fields(CATALOG, "metadata.last-updated-ms"),
    "only the memory of the leader has the last call of a worker": ["/v1/queues* *status, in *: expected 'running'*"],
    "only the memory of the leader has the recent requests": ["/v1/cluster/activity *"],
    "the usage of the last seconds is only in memory, and the comparison adds its own": [
        *fields("/v1/usage", "*traffic.*", "*object_store_requests.*", "*dollars", "tokens"),
        *fields("/v1/users", "users.#.this_month.*", "users.#.last_used"),
        "/v1/tokens tokens.#.last_used",
    ],
    "maintenance jobs start again": ["/v1/cluster/maintenance jobs.#.*"],
    "the new leader combines and uploads the last small appends; the records are compared": [
        *fields("/v1/cluster", "metadata.segments", "metadata.slices"),
        "/v1/topics/{topic} partition_offsets.#.archived_until",
        *fields("/v1/*topics*", "*.#.bytes"),
    ],
    "an unfinished erasure waits for the copies in the new bucket": fields("/v1/topics/{topic}/erasures*", "*waits_for", "*expected_by"),
    "an erasure does not reach the objects of the former cluster that no slice uses": fields("/v1/topics/{topic}/erasures*", "*not_reached*"),
    "the audit log and the tables change the stored bytes": fields("/v1/usage", "*stored_bytes", "*storage_dollars_per_month", "dead_bytes"),
    "a table has new paths in its files, and only its current snapshot; its rows and columns are compared": [
        *fields(CATALOG, "metadata-location", "metadata.location", "metadata.metadata-log*", "metadata.snapshot-log*", "metadata.snapshots*"),
        *fields(CATALOG, "metadata.schemas"),
        *fields("/v1/tables/{topic}", "location", "metadata_location", "bytes"),
        *fields("/v1/table*version*", "store", "*metadata_location"),
    ],
}
FORCED: Allowed = {
    "each partition skips offsets, and a marker of the gap is stored": [
        *fields("*", "*high_watermark", "*end_offset", "*log_start_offset", "*next_offset", "*caught_up"),
        *fields("/v1/topics/{topic}*/offsets", "offset", "offsets.#.offset"),
    ],
    "a table exports the gap": [
        *fields(CATALOG, "metadata.current-snapshot-id", "metadata.refs.*", "metadata.last-*"),
        *fields("/v1/tables*", "*version", "updated"),
    ],
    "the members of groups must join again": [
        *fields("/v1/groups*", "*members", "*phase", "epoch", "last_active"),
        "/v1/groups/{group}/offsets offsets, in /v1/groups/members-*",
    ],
    "a group without members and offsets has no lag": [
        "/v1/groups/{group}/offsets lag, in /v1/groups/members-*, actual 0",
        "/v1/groups groups.#.lag, in *, actual 0",
    ],
    "leases end": [
        *fields("/v1/queues*", "*backlog", "*leased", "*counts.waiting"),
        *fields("/v1/queues/{queue}/messages", "messages, in *state=waiting*", "messages, in *state=leased*"),
        *fields("/v1/queues/{queue}/messages/{id}", "due_at", "state, in *: expected 'leased', actual 'waiting'"),
    ],
    "open transactions are aborted, and their producers must start again": ["/v1/transactions*"],
    "the lost tail has a topic": fields("/v1/cluster", "metadata.topics", "metadata.partitions"),
    "the lost tail can have small appends; those of the other topics are compared": fields("/v1/usage/small-appends", "total.*"),
}


def unequal(before: object, after: object, field: str = "") -> Iterator[tuple[str, object, object]]:
    if isinstance(before, dict) and isinstance(after, dict):
        for name in sorted(before.keys() | after.keys()):
            yield from unequal(before.get(name, MISSING), after.get(name, MISSING), f"{field}.{name}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for pair in zip(before, after, strict=True):
            yield from unequal(*pair, f"{field}.#")
    elif before != after:
        yield field.removeprefix("."), before, after


def between(before: View, after: View, *more: Allowed) -> list[str]:
    patterns = [pattern for allowed in [ALWAYS, *more] for patterns in allowed.values() for pattern in patterns]
    lines = []
    for route, path in sorted(before.keys() | after.keys()):
        for field, expected, actual in unequal(before.get((route, path), MISSING), after.get((route, path), MISSING)):
            line = f"{route} {field}, in {path}: expected {brief(expected)}, actual {brief(actual)}"
            if not any(fnmatch.fnmatchcase(line if ", in " in pattern else f"{route} {field}", pattern) for pattern in patterns):
                lines.append(line)
    return lines


def require_none(before: View, after: View, *more: Allowed) -> None:
    lines = between(before, after, *more)
    # One example for each field.
    examples = {line.partition(", in ")[0]: line for line in lines}
    assert not lines, f"{len(lines)} differences:\n" + "\n".join(examples.values())


def brief(value: object) -> str:
    return f"{len(value)} elements" if isinstance(value, list) and len(repr(value)) > 200 else repr(value)[:200]


def without(view: View, prefix: str) -> View:
    """Omits the objects whose names have a prefix."""

    def is_named(entry: object) -> bool:
        return any(isinstance(value, str) and value.startswith(prefix) for value in (entry.values() if isinstance(entry, dict) else [entry]))

    def rest(value: object) -> object:
        if isinstance(value, dict):
            return {name: rest(inner) for name, inner in value.items()}
        return [rest(entry) for entry in value if not is_named(entry)] if isinstance(value, list) else value

    return {(route, path): rest(response) for (route, path), response in view.items() if f"/{prefix}" not in path}
