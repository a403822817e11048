"""Java and librdkafka applications move by rolling restart: without faults, and in the long run also with faults in each phase.

Each acknowledged record must exist once, at its offset and in order. No group may skip a record, or read one that it has committed. The same
holds for a consumer that stores its own offsets, and moves while the copy is behind. The applications work here by the copied ACLs alone.
"""

import collections
import contextlib
import pathlib
import signal
import subprocess
import sys
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin._acl import AclBinding, AclOperation, AclPermissionType
from confluent_kafka.admin._config import ConfigResource
from confluent_kafka.admin._resource import ResourcePatternType, ResourceType
from confluent_kafka.cimpl import NewTopic

import clusters
from failover import PARTITIONS, address, assert_fenced, assert_refused, read, status, topics, wait_for_copy
from harness.process import Process
from harness.servers import Cluster
from harness.waiting import wait_for

HERE = pathlib.Path(__file__).resolve().parent
CLASS_PATH = f"{clusters.JARS}/4.3/*:{clusters.JARS}/3.9/*"
# Longer than the lease of a worker.
PAUSE_SECONDS = 7
USERS = ["application", "reader"]
# What the users may do with the topic of the applications, and with a private one.
DECISIONS = {
    ("application", ""): {"read", "write"},
    ("application", "-private"): {"write"},
    ("reader", ""): {"read"},
    ("reader", "-private"): {"read"},
}


class Move:
    def __init__(self, source: clusters.Source, new: Cluster, stack: contextlib.ExitStack, short: bool, has_faults: bool) -> None:
        self.source, self.new, self.stack, self.short, self.has_faults = source, new, stack, short, has_faults
        self.topic = "rolling-faults" if has_faults else "rolling"
        self.kinds = ["java", "classic", "classic", "java", *(["consumer"] if has_consumer_protocol(source) else [])]
        self.checkpoint = new.folder / "checkpoint"
        self.started: list[Process] = []

    def start(self, kind: str, settings: clusters.Settings) -> Process:
        name, is_java = f"{kind}-{len(self.started)}", kind in ("java", "checkpoints")
        own = {"auto.offset.reset": "earliest", "enable.auto.commit": "false", "enable.idempotence": "true"}
        own |= {} if kind == "checkpoints" else {"group.id": f"{self.topic}-{kind}"}
        own |= {"max.poll.records": "5000"} if is_java else {"group.protocol": kind}
        clusters.describe(self.new, name, (for_java(settings) if is_java else settings) | own)
        process = Process(name, pathlib.Path("java" if is_java else sys.executable), self.new.folder)
        java = [*clusters.JAVA, "-cp", f"{self.new.folder}:{CLASS_PATH}"]
        inputs = [f"{self.new.folder}/{name}.properties", self.topic]
        if kind == "checkpoints":
            process.arguments = [*java, "Checkpoints", *inputs, str(self.checkpoint)]
        else:
            program = [*java, "Application"] if is_java else [f"{HERE}/application.py"]
            process.arguments = [*program, *inputs, name, "5" if self.short else "60"]
        process.start(with_pipes=True)
        self.stack.callback(process.kill)
        self.started.append(process)
        return process

    def disturb(self) -> None:
        """Pauses the leader and the frontend of the first worker, then kills their successors."""
        for kills in [False, True] if self.has_faults else []:
            frontends = self.new.frontends
            worker = max(frontends, key=lambda one: [line for line in one.log.read_text().splitlines() if "mirror worker started" in line][-1:])
            victims = [worker, wait_for("leader", self.new.leader)]
            for victim in victims:
                victim.kill() if kills else victim.signal(signal.SIGSTOP)
            time.sleep(1 if kills else PAUSE_SECONDS)
            for victim in victims:
                victim.start() if kills else victim.signal(signal.SIGCONT)
            self.new.wait_until_healthy()

    def prepare(self) -> None:
        javac = ["javac", *(f"-J{option}" for option in clusters.JAVA), "-proc:none", "-cp", f"{clusters.JARS}/4.3/*", "-d", str(self.new.folder)]
        subprocess.run([*javac, HERE / "Application.java", HERE / "Checkpoints.java"], check=True)
        admin = AdminClient(self.source.settings)
        for created in admin.create_topics([NewTopic(self.topic + suffix, PARTITIONS) for suffix in ["", "-private"]]).values():
            created.result()
        prefixed, allow = ResourcePatternType.PREFIXED, AclPermissionType.ALLOW
        acls = [
            AclBinding(kind, self.topic, prefixed, "User:application", "*", AclOperation.ALL, allow)
            for kind in [ResourceType.TOPIC, ResourceType.GROUP]
        ]
        acls.append(AclBinding(ResourceType.TOPIC, self.topic, prefixed, "User:reader", "*", AclOperation.READ, allow))
        acls.append(
            AclBinding(
                ResourceType.TOPIC,
                f"{self.topic}-private",
                ResourcePatternType.LITERAL,
                "User:application",
                "*",
                AclOperation.READ,
                AclPermissionType.DENY,
            )
        )
        for created in admin.create_acls(acls).values():
            created.result()
        for cluster in filter(None, [self.source.cluster, self.new]):
            for user in USERS:
                cluster.frontends[0].call("PATCH", f"/v1/users/{user}", {"password": clusters.PASSWORD})
        self.checkpoint.write_text("0\n" * PARTITIONS)
        wait_for("ACLs at the source", lambda: self.decisions(self.source.settings, [("application", "-private"), ("reader", "")]))

    def decisions(self, cluster: clusters.Settings, cases: list[tuple[str, str]]) -> bool:
        return all(permitted(login(cluster, user), self.topic + suffix) == DECISIONS[user, suffix] for user, suffix in cases)

    def move_checkpoint(self, reader: Process) -> Process:
        """The reader stops beyond the end of the copy in each partition, and asks for its offsets here before the copy continues."""
        self.new.carnax("mirror", "pause", "old")

        def is_ahead() -> bool:
            ends = places(lines([reader], "committed"))
            # Kafka clients get the ends of the source.
            copied = self.new.frontends[0].call("GET", f"/v1/topics/{self.topic}")["partition_offsets"]
            return all((partition, copied[partition]["high_watermark"] + 20) in ends for partition in range(PARTITIONS))

        wait_for("checkpoint beyond the copy", is_ahead)
        stop([reader])
        moved = self.start("checkpoints", login(address(self.new), "application"))
        wait_for("fetches beyond the copy", lambda: moved.running() and any(float(count) >= 3 for [count] in lines([moved], "fetches")))
        assert not lines([moved], "committed"), "the checkpoint was reset"
        self.new.carnax("mirror", "resume", "old")
        await_more([moved], "committed")
        return moved

    def restart(self) -> list[Process]:
        there, here = login(self.source.settings, "application"), login(address(self.new), "application")
        reader, *old = [self.start(kind, there) for kind in ["checkpoints", *self.kinds]]
        wait_for("records in all groups", lambda: all(one.running() and lines([one], "committed") for one in [reader, *old]))
        topic = self.topic
        self.new.carnax("mirror", "create", "old", "--topics", topic, "--topics", f"{topic}-private", "--groups", f"{topic}-*", "--forward", "--acls")
        self.disturb()
        wait_for_copy(self.new, "old", self.topic)
        wait_for("copy of ACLs", lambda: self.decisions(address(self.new), [("reader", "")]))
        reader = self.move_checkpoint(reader)
        wait_for_copy(self.new, "old", self.topic)
        stop(old[:2])
        moved = [self.start(kind, here) for kind in self.kinds[:2]]
        await_more(moved, "acknowledged")
        wait_for("waiting member", lambda: any("classic is waiting" in problem for problem in status(self.new, "old")["problems"]))
        assert_refused(self.new, "has members at the source", "mirror", "promote", "old", "--writers-stopped")
        assert not lines(moved, "committed")
        stop(old[2:])
        moved += [self.start(kind, here) for kind in self.kinds[2:]]
        self.disturb()
        await_more(moved, "committed")
        return [reader, *moved]

    def promote(self) -> None:
        if self.has_faults:
            wait_for_copy(self.new, "old", self.topic)
            self.new.frontends[0].call("POST", "/v1/mirrors/old/promote", {"writers_stopped": True})
            time.sleep(1.5)
            self.disturb()
        if self.short or self.has_faults:
            wait_for("promotion", lambda: clusters.attempt(self.new, "mirror", "promote", "old", "--writers-stopped", "--yes")[0] == 0)
        else:
            wait_for("end of direct writes", lambda: not topics(self.new, "old")[self.topic]["has_direct_writers"])
            self.new.carnax("mirror", "promote", "old", "--yes")
        assert_fenced(login(self.source.settings, "application"), self.topic)
        self.disturb()

    def run(self) -> None:
        self.prepare()
        moved = self.restart()
        self.promote()
        await_more(moved[1:], "acknowledged")
        wait_for("enough records", lambda: self.short or len(lines(self.started, "acknowledged")) >= 50_000)
        due = set(places(lines(self.started, "acknowledged")))
        groups = [[one for one in self.started if one.name.startswith(kind)] for kind in {"checkpoints", *self.kinds}]
        wait_for("all records in all groups", lambda: all(due <= set(places(lines(group, "committed", "read"))) for group in groups))
        stop(moved)

        assert not (failed := lines(self.started, "failed")), failed[0]
        acknowledged, stored = lines(self.started, "acknowledged"), sorted(read(self.new, self.topic).items())
        assert stored == sorted(zip(places(acknowledged), [line[2].encode() for line in acknowledged], strict=True))
        last: dict[tuple[int, bytes], int] = {}
        for (partition, _), value in stored:
            writer, number = (value or b"").split(b":")
            assert int(number) > last.get((partition, writer), -1), value
            last[partition, writer] = int(number)
        for group in groups:
            [(place, times)] = collections.Counter(places(lines(group, "committed"))).most_common(1)
            assert times == 1, (group[0].name, place)
        assert self.decisions(address(self.new), list(DECISIONS))
        print(f"{self.topic}: {len(stored)} records; the longest wait of a producer was {max(int(line[3]) for line in acknowledged)} ms", flush=True)


def has_consumer_protocol(source: clusters.Source) -> bool:
    """Kafka has it by default since version 4."""
    if source.cluster is not None:
        return True
    admin, broker = AdminClient(source.settings), ConfigResource(ResourceType.BROKER, "0")
    return "consumer" in admin.describe_configs([broker])[broker].result()["group.coordinator.rebalance.protocols"].value


def login(cluster: clusters.Settings, user: str) -> clusters.Settings:
    return cluster | {"sasl.username": user, "sasl.password": clusters.PASSWORD}


def for_java(settings: clusters.Settings) -> clusters.Settings:
    rest = dict(settings)
    options = f'username="{rest.pop("sasl.username")}" \\\n  password="{rest.pop("sasl.password")}"'
    return rest | {"sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  {options};"}


def permitted(settings: clusters.Settings, topic: str) -> set[str]:
    """Tries to write and to read."""
    consumer = Consumer(settings | {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition(topic, 0, 0)])
    # The client needs the name of a group, which the user may not use.
    while (message := consumer.poll(60)) is not None and (error := message.error()) and error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
        continue
    consumer.close()
    assert message is not None
    may_read = (error := message.error()) is None or error.code() == KafkaError._PARTITION_EOF
    producer, errors = Producer(settings), list[KafkaError | None]()
    producer.produce(topic, "probe", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return ({"read"} if may_read else set()) | ({"write"} if errors[0] is None else set())


def lines(processes: list[Process], *kinds: str) -> list[list[str]]:
    complete = [line.split(" ") for process in processes for line in process.log.read_text().split("\n")[:-1]]
    return [words[1:] for words in complete if words[0] in kinds]


def places(logged: list[list[str]]) -> list[tuple[int, int]]:
    return [(int(line[0]), int(line[1])) for line in logged]


def await_more(processes: list[Process], kind: str) -> None:
    before = {process: len(lines([process], kind)) for process in processes}
    wait_for(f"{kind} records", lambda: all(process.running() and len(lines([process], kind)) > count for process, count in before.items()))


def stop(processes: list[Process]) -> None:
    for process in processes:
        process.running().communicate("\n", 150)
        process.wait()


def run(programs: pathlib.Path, source: clusters.Source, short: bool) -> None:
    for has_faults in [False] if short else [False, True]:
        with (
            clusters.destination(programs, {"old": for_java(source.settings)}, 1 if short else 2, has_tokens=True) as new,
            contextlib.ExitStack() as stack,
        ):
            Move(source, new, stack, short, has_faults).run()
