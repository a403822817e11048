"""Creates the topics, queues, ACLs and wake-ups of the manifest.

Topics and queues hold data, so none is deleted or reset, and a setting that would remove records needs a confirmation.

An ACL or wake-up is removed if the deployment has made it, and the manifest no longer has it. It is added to the record before it is made, and
leaves the record after its removal, so an interrupted run forgets none.
"""

import shlex
from collections.abc import Callable, Mapping

from commands import CommandLine, Failure, Json, step
from manifest import Application, Manifest, Queue, Topic, entries_of
from record import Record

AUDIT = "__audit"
# Gets a question and the answer that confirms it. It fails unless the user agrees.
Confirm = Callable[[str, str], None]


def check_against_cluster(carnax: CommandLine, manifest: Manifest) -> None:
    """Fails before the apply. If the cluster does not respond, the apply may repair it, and `declare` makes these checks."""
    try:
        topics = {topic["name"]: topic for topic in carnax.json("topic", "list", "--timeout=5", "--connect-timeout=2")}
    except Failure:
        return
    for name, topic in manifest.topics.items():
        check_partitions(name, topic, topics.get(name))
    wanted = [(wakeup.topic, name) for name, wakeup in manifest.wakeups.items()]
    wanted += [(topic, name) for name, worker in manifest.workers.items() for topic in manifest.queues[worker.queue].topics]
    for topic_name, name in wanted:
        if topic_name in topics:
            check_wakeup(carnax, manifest, topic_name, name)


def declare(carnax: CommandLine, manifest: Manifest, outputs: Mapping[str, Json], record: Record, confirm: Confirm) -> None:
    # A topic gets the default when it is created.
    if manifest.durability:
        carnax.text("cluster", "settings", f"topic.default.append.durability={manifest.durability}")

    topics = {topic["name"]: topic for topic in carnax.json("topic", "list")}
    # The list omits the audit log, which only the cluster can create.
    if AUDIT in manifest.all_topics() or any(topic == AUDIT for topic, _ in record.get("wakeups", [])):
        topics[AUDIT] = carnax.json("topic", "describe", AUDIT)[0]
    for name, topic in manifest.all_topics().items():
        declare_topic(carnax, name, topic, topics.get(name), confirm)
    queues = {queue["name"]: queue for queue in carnax.json("queue", "list")}
    for name, queue in manifest.queues.items():
        declare_queue(carnax, name, queue, queues.get(name))

    # A queue keeps topics that are no longer declared, and its workers must still be able to read them.
    queue_topics = {queue["name"]: queue["topics"] for queue in carnax.json("queue", "list")}
    # A wake-up starts its worker at once if the queue has messages, so the ACLs come first.
    declare_acls(carnax, manifest, wanted_acls(carnax, manifest, queue_topics, outputs["worker_principals"]), record)
    # A queue also keeps the names of deleted topics, which can have no wake-up.
    existing = topics.keys() | manifest.all_topics().keys()
    wakeups = [wakeup for wakeup in wakeups_of(manifest, queue_topics, outputs["wakeup_queues"]) if wakeup[0] in existing]
    declare_wakeups(carnax, manifest, wakeups, record, existing)


def declare_acls(carnax: CommandLine, manifest: Manifest, wanted: list[list[str]], record: Record) -> None:
    actual = allowing_acls(carnax)
    missing = [acl for acl in wanted if acl not in actual]
    # A state that was adopted without a record has made what its file declares.
    made = union(record.get("acls", wanted), missing)
    record.update(acls=made)
    for acl in missing:
        carnax.text("acl", "add", *acl)
    for acl in (acl for acl in actual if acl not in wanted):
        if acl in made:
            carnax.text("acl", "remove", *acl)
        elif f":role/{manifest.name}-worker-" in acl[0]:
            step(f"warning: a worker keeps an ACL that the deployment has not made; to remove it: carnax acl remove {shlex.join(acl)}")
    record.update(acls=[acl for acl in made if acl in wanted])


def declare_wakeups(carnax: CommandLine, manifest: Manifest, wakeups: list[list[str]], record: Record, topics: set[str]) -> None:
    wanted = [wakeup[:2] for wakeup in wakeups]
    for topic, name in wanted:
        check_wakeup(carnax, manifest, topic, name)
    made = union(record.get("wakeups", []), wanted)
    record.update(wakeups=made)
    for wakeup in wakeups:
        carnax.text("wakeup", "put", *wakeup)
    # The entries of a deleted topic stay, because it can be undeleted.
    stale = [wakeup for wakeup in made if wakeup not in wanted and wakeup[0] in topics]
    for topic, name in stale:
        if notified_queue(carnax, topic, name) == f"{manifest.name}-{name}":
            carnax.text("wakeup", "delete", topic, name)
    record.update(wakeups=[wakeup for wakeup in made if wakeup not in stale])


def check_wakeup(carnax: CommandLine, manifest: Manifest, topic: str, name: str) -> None:
    if (queue := notified_queue(carnax, topic, name)) not in (None, f"{manifest.name}-{name}"):
        raise Failure(f"the wake-up {name} of {topic} exists, and notifies the SQS queue {queue}: rename the entry, or delete the wake-up")


def notified_queue(carnax: CommandLine, topic: str, name: str) -> str | None:
    return next((wakeup["queue"].rpartition("/")[2] for wakeup in carnax.json("wakeup", "list", topic) if wakeup["name"] == name), None)


def allowing_acls(carnax: CommandLine) -> list[list[str]]:
    return [arguments_of(acl) for acl in carnax.json("acl", "list") if acl["permission"] == "allow"]


def arguments_of(acl: Json) -> list[str]:
    """An entry of `carnax acl list`, in the form of `acls_of`."""
    kind = acl["resource_type"].replace("_", "-")
    resource = kind if kind == "cluster" else f"{kind}/{acl['name']}{'*' if acl['pattern'] == 'prefixed' else ''}"
    return [acl["principal"], "--operation", acl["operation"].title().replace("_", ""), "--resource", resource]


def union(first: list[list[str]], second: list[list[str]]) -> list[list[str]]:
    return first + [item for item in second if item not in first]


def check_partitions(name: str, topic: Topic, existing: Json) -> None:
    if existing and topic.partitions is not None and topic.partitions < existing["partitions"]:
        raise Failure(f"topics.{name}.partitions cannot shrink: declared {topic.partitions}, actual {existing['partitions']}")


def declare_topic(carnax: CommandLine, name: str, topic: Topic, existing: Json, confirm: Confirm) -> None:
    options = config_options(topic.config, existing["config"] if existing else {})
    check_partitions(name, topic, existing)
    if existing and options:
        confirm_removal(carnax, name, options, confirm)
    if topic.partitions is not None and topic.partitions != (existing["partitions"] if existing else None):
        options.append(f"--partitions={topic.partitions}")
    if options or not existing:
        carnax.text("topic", *(["alter", name, "--yes"] if existing else ["create", name]), *options)


def confirm_removal(carnax: CommandLine, topic: str, options: list[str], confirm: Confirm) -> None:
    """The plan of Terraform shows no topics, and an outdated file would undo a retention that an operator has raised."""
    [preview] = carnax.json("topic", "alter", topic, *options, "--dry-run")
    if counts := ", ".join(f"{name.replace('_', ' ')}: {count}" for name, count in preview["removes"].items() if count):
        settings = ", ".join(option.removeprefix("--config=") for option in options)
        step(f"warning: topics.{topic}.config removes data with {settings} ({counts})")
        confirm(f"Type yes to change the topic {topic}: ", "yes")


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


def wanted_acls(carnax: CommandLine, manifest: Manifest, queue_topics: Mapping[str, list[str]], principals: Mapping[str, str]) -> list[list[str]]:
    """None if the frontend knows no callers, as on LocalStack: it would not enforce them."""
    [caller] = carnax.json("whoami")
    return acls_of(manifest, queue_topics, principals) if caller["provider"] else []


def acls_of(manifest: Manifest, queue_topics: Mapping[str, list[str]], principals: Mapping[str, str]) -> list[list[str]]:
    """The arguments of `carnax acl add`. Unlike the grant `group`, they do not let a worker change or delete its queue."""
    callers = [
        (principals[name], Application(role="", reads=worker.reads, writes=worker.writes, receives=[worker.queue]))
        for name, worker in manifest.workers.items()
    ]
    callers += [(application.principal(), application) for application in manifest.applications.values()]
    # Several applications can have one role.
    acls = dict.fromkeys((principal, *right) for principal, caller in callers for right in rights_of(caller, queue_topics))
    return [[principal, "--operation", operation, "--resource", resource] for principal, operation, resource in acls]


def rights_of(caller: Application, queue_topics: Mapping[str, list[str]]) -> list[tuple[str, str]]:
    reads = [topic for queue in caller.receives for topic in queue_topics[queue]] + caller.reads
    writes = [topic for queue in caller.enqueues for topic in queue_topics[queue]] + caller.writes

    rights = [("Read", f"group/{group}") for group in caller.receives + caller.groups]
    rights += [("Describe", f"group/{queue}") for queue in caller.enqueues]
    rights += [("Read", f"topic/{topic}") for topic in reads]
    rights += [("Write", f"topic/{topic}") for topic in writes]
    return rights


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
