"""Creates the topics, queues, ACLs and wake-ups of the manifest.

Topics and queues hold data, so nothing is deleted or reset. The ACLs and wake-ups of an earlier run are removed if the manifest no longer has them.
"""

import json
from collections.abc import Mapping
from pathlib import Path

from commands import CommandLine, Failure, Json
from manifest import Manifest, Queue, Topic, entries_of


def declare(carnax: CommandLine, manifest: Manifest, outputs: Mapping[str, Json], record: Path) -> None:
    topics = {topic["name"]: topic for topic in carnax.json("topic", "list")}
    for name, topic in manifest.all_topics().items():
        declare_topic(carnax, name, topic, topics.get(name))
    queues = {queue["name"]: queue for queue in carnax.json("queue", "list")}
    for name, queue in manifest.queues.items():
        declare_queue(carnax, name, queue, queues.get(name))

    # A queue keeps topics that are no longer declared, and its workers must still be able to read them.
    queue_topics = {queue["name"]: queue["topics"] for queue in carnax.json("queue", "list")}
    acls = acls_of(manifest, queue_topics, outputs["worker_principals"])
    wakeups = wakeups_of(manifest, queue_topics, outputs["wakeup_queues"])
    current = {"acls": acls, "wakeups": [wakeup[:2] for wakeup in wakeups]}
    earlier = json.loads(record.read_text()) if record.exists() else current
    for acl in earlier["acls"]:
        try:
            if acl not in acls:
                carnax.text("acl", "remove", *acl)
        except Failure as failure:
            if "no such ACL" not in str(failure):
                raise
    for topic_name, name in earlier["wakeups"]:
        is_stale = [topic_name, name] not in current["wakeups"] and topic_name in topics
        if is_stale and any(wakeup["name"] == name for wakeup in carnax.json("wakeup", "list", topic_name)):
            carnax.text("wakeup", "delete", topic_name, name)
    record.write_text(json.dumps(current))
    # A wake-up starts its worker at once if the queue has messages, so the ACLs come first.
    for acl in acls:
        carnax.text("acl", "add", *acl)
    for wakeup in wakeups:
        carnax.text("wakeup", "put", *wakeup)


def declare_topic(carnax: CommandLine, name: str, topic: Topic, existing: Json) -> None:
    options = config_options(topic.config, existing["config"] if existing else {})
    if existing and topic.partitions is not None and topic.partitions < existing["partitions"]:
        raise Failure(f"topics.{name}.partitions cannot shrink: declared {topic.partitions}, actual {existing['partitions']}")
    if topic.partitions is not None and topic.partitions != (existing["partitions"] if existing else None):
        options.append(f"--partitions={topic.partitions}")
    if options or not existing:
        carnax.text("topic", "alter" if existing else "create", name, *options)


def declare_queue(carnax: CommandLine, name: str, queue: Queue, existing: Json) -> None:
    options = config_options(queue.config, existing["config"] if existing else {})
    if existing:
        options += [f"--add-topic={topic}" for topic in queue.topics if topic not in existing["topics"]]
    else:
        options += [f"--topic={topic}" for topic in queue.topics]
    if options:
        carnax.text("queue", "alter" if existing else "create", name, *options)


def config_options(declared: Mapping[str, Json], actual: Mapping[str, str]) -> list[str]:
    return [f"--config={name}={value}" for name, value in entries_of(declared).items() if value != actual.get(name)]


def acls_of(manifest: Manifest, queue_topics: Mapping[str, list[str]], principals: Mapping[str, str]) -> list[list[str]]:
    """The arguments of `carnax acl add`. Unlike the grant `group`, they do not let a worker change or delete its queue."""
    acls = []
    for name, worker in manifest.workers.items():
        rights = [("Read", f"group/{worker.queue}")]
        rights += [("Read", f"topic/{topic}") for topic in queue_topics[worker.queue] + worker.reads]
        rights += [("Write", f"topic/{topic}") for topic in worker.writes]
        acls += [[principals[name], "--operation", operation, "--resource", resource] for operation, resource in dict.fromkeys(rights)]
    return acls


def wakeups_of(manifest: Manifest, queue_topics: Mapping[str, list[str]], sqs_queues: Mapping[str, Json]) -> list[list[str]]:
    """The arguments of `carnax wakeup put`."""
    wakeups = [
        [topic, name, f"--queue={sqs_queues[name]['url']}", f"--for-queue={worker.queue}"]
        for name, worker in manifest.workers.items()
        for topic in queue_topics[worker.queue]
    ]
    for name, wakeup in manifest.wakeups.items():
        window = [] if wakeup.window_ms is None else [f"--window-ms={wakeup.window_ms}"]
        wakeups.append([wakeup.topic, name, f"--queue={sqs_queues[name]['url']}", *window])
    return wakeups
