"""Scenarios in which the store or a topic changes under the clients, or behaves differently than in Kafka."""

from clients import LIBRDKAFKA, Client
from harness.waiting import wait_for
from holes import COMPACTED
from producers import Producers
from stage import Stage, expect_records, restore
from zones import Topic

# Twice the time after which the kafka-go program reconnects.
SLOW_STORE_MS = 1_000


def slow_store(stage: Stage) -> None:
    """Each client reads a topic that is not cached, from a store that takes longer than some of them wait."""
    with stage.cluster(store_latency_ms=SLOW_STORE_MS) as cluster:
        topics = stage.topics(cluster, "slow")
        # One after the other, so that no client reads an object for another one.
        for client in stage.clients:
            topics(client).append((0, "key", "x" * 100_000) for _ in range(5))
        stored = {client.name: topics(client).read_on() for client in stage.clients}
        cluster.frontends[0].stop()
        cluster.frontends[0].start()
        cluster.frontends[0].wait_until_ready()
        readers = stage.start_all("consume", topics, "slow")
        stage.step("read from a slow store", lambda client: expect_records(readers[client.name], stored[client.name]))


def recreation(stage: Stage) -> None:
    """Producers continue after their topic was created again or undeleted, and after a restore. Groups read the new topic from its start."""
    with stage.cluster() as cluster:
        topics = stage.topics(cluster, "recreated")
        producers = stage.start_all("session", topics, "")

        def send(title: str, value: str, expected: list[str]) -> None:
            def check(client: Client) -> None:
                producers[client.name].step("send", 0, "key", value)
                stored = [record.value for record in topics(client).read_all()]
                assert stored == expected, f"stored {stored}, expected {expected}"

            stage.step(title, check)

        send("send to a new topic", "old", ["old"])
        readers = stage.start_all("consume", topics, "recreated")
        stage.step("read it", lambda client: expect_records(readers[client.name], topics(client).read_all()))
        for client in stage.clients:
            cluster.carnax("topic", "delete", topics(client).name, "--yes")
            Topic(cluster, topics(client).name, partitions=1)
        send("send after it was created again", "new", ["new"])
        send("send again", "newer", ["new", "newer"])

        def reset(client: Client) -> None:
            readers[client.name].wait()
            group = f"recreated-{client.name}"
            arguments = ["group", "reset", group, "--topic", topics(client).name, "--to", "earliest", "--execute"]
            wait_for("reset", lambda: cluster.attempt(*arguments).returncode == 0, pause_seconds=1)

        stage.step("stop the consumers, and reset their group", reset)
        readers = stage.start_all("consume", topics, "recreated")
        stage.step("read the new topic", lambda client: expect_records(readers[client.name], topics(client).read_all()))
        stage.step("leave the group", lambda client: readers[client.name].finish())

        for client in stage.clients:
            cluster.carnax("topic", "undelete", topics(client).name, "--replace")
        send("send after it was undeleted", "undeleted", ["old", "undeleted"])
        restore(cluster)
        send("send after a restore", "restored", ["old", "undeleted", "restored"])


def first_use(stage: Stage) -> None:
    """A producer creates a topic with one partition by using it."""
    with stage.cluster() as cluster:

        def send(client: Client) -> None:
            stage.start(client, "session", client.name, "").step("send", 0, "key", "value")
            partitions = cluster.frontends[0].call("GET", f"/v1/topics/{client.name}")["partition_offsets"]
            assert [row["high_watermark"] for row in partitions] == [1], partitions

        stage.step("send to a topic that does not exist", send)


def ignored_settings(stage: Stage) -> None:
    """Clients write and read a topic that lists the only frontend as three replicas, and whose other entries have no effect."""
    with stage.cluster() as cluster:
        config = {"kafka.replication.factor": "3", "min.insync.replicas": "3", "compression.type": "zstd"}
        producers = Producers(stage, cluster, "ignored", config)
        stage.step("send", producers.begin)
        stage.step("it is stored", producers.finish)
        readers = stage.start_all("consume", producers.topics, "ignored")
        stage.step("read it", lambda client: expect_records(readers[client.name], producers.topics(client).read_all()))


def large_transaction(stage: Stage) -> None:
    """A transaction beyond its limit gets an error, and is aborted. A smaller one then commits."""
    stage.clients = [client for client in stage.clients if client.has_transactions]
    with stage.cluster() as cluster:
        cluster.carnax("cluster", "settings", "kafka.transaction.ranges.max=1")
        producers = Producers(stage, cluster, "large")

        def exceed(client: Client) -> None:
            producers.begin(client)
            producers.topics(client).append([(0, "key", "between")])
            producers.committed[client.name].append("between")
            producers.programs[client.name].step("fail", 0, "key", "second range")

        def abort(client: Client) -> None:
            # The manual tells the others to create a new producer.
            (producers.abort if client.name.startswith(("java", "kafkajs", "sarama")) else producers.replace)(client)

        stage.step("get an error for a second range", exceed)
        stage.step("abort", abort)
        stage.step("begin a smaller transaction", producers.begin)
        stage.step("only its record is stored", producers.finish)


def recent_records(stage: Stage) -> None:
    """Compaction removes recent values too, unless the topic has min.compaction.lag.ms."""
    with stage.cluster() as cluster:
        cluster.carnax("cluster", "settings", "compact.interval.ms=1000")
        spared = Topic(cluster, "spared", 1, {**COMPACTED, "min.compaction.lag.ms": "3600000"})
        compacted = Topic(cluster, "compacted", 1, COMPACTED)
        for topic in [spared, compacted]:
            topic.append((0, "key", value) for value in ["first", "second"])
        wait_for("compaction", lambda: len(compacted.read_all()) == 1)
        stored = spared.read_all()
        assert len(stored) == 2, stored
        readers = stage.start_all("consume", lambda _: spared, "recent")
        stage.step("read each change", lambda client: expect_records(readers[client.name], stored))


def group_protocols(stage: Stage) -> None:
    """A member with group.protocol=consumer waits for the classic members of its group, and continues at their offsets."""
    stage.clients = [client for client in stage.clients if "KAFKA_GROUP_PROTOCOL" not in client.variables]
    with stage.cluster() as cluster:
        topics = stage.topics(cluster, "protocols")
        classic = stage.start_all("consume", topics, "protocols")

        def move(client: Client) -> None:
            topic = topics(client)
            topic.append([(0, "key", "first")])
            expect_records(classic[client.name], topic.read_on())
            successor = stage.start(LIBRDKAFKA.with_consumer_protocol(), "consume", topic.name, f"protocols-{client.name}")
            classic[client.name].finish()
            topic.append([(0, "key", "second")])
            expect_records(successor, topic.read_on())

        stage.step("move a group to the consumer protocol", move)
