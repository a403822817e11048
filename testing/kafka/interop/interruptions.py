"""Scenarios in which producers and consumers lose their frontend or their connection."""

import concurrent.futures
from collections.abc import Callable

from clients import Client, Program, Record
from harness.servers import Server
from harness.waiting import wait_for
from producers import Producers
from proxy import END_TXN, JOIN_GROUP, OFFSET_COMMIT, PRODUCE, Loss
from restarts import RESTARTED
from stage import Stage, expect_records
from zones import Topic


def frontends(stage: Stage) -> None:
    """Open transactions end as requested, and groups keep reading, while frontends are added and removed until none of the first is left."""
    with stage.cluster(frontends=4) as cluster:
        first, added = cluster.frontends[:2], cluster.frontends[2:]
        for frontend in added:
            frontend.kill()
        wait_until_listed(first)
        producers = Producers(stage, cluster, "frontends")
        # The test `restarts` demands more of the other consumers.
        reading = [client for client in stage.clients if client not in RESTARTED]
        shared = Topic(cluster, "shared")
        readers = {client.name: stage.start_persistent(client, shared, f"frontends-{client.name}") for client in reading}

        def read(title: str) -> None:
            shared.append((partition, "key", title) for partition in shared.ends)
            stored = shared.read_all()
            reading[:] = stage.report.for_each(title, reading, lambda client: expect_each_record(readers[client.name], stored))

        read("read from the first frontends")
        stage.step("begin a transaction", producers.begin)
        for count, (title, end) in enumerate([("abort", producers.abort), ("commit", producers.commit)], start=1):
            added[count - 1].start()
            wait_until_listed([*first, *added[:count]])
            stage.step(f"{title} after a frontend was added", end)
            stage.step("begin a transaction", producers.begin)

        def keep_working(client: Client) -> None:
            # The manual tells kafka-python to commit every few seconds.
            (producers.commit_and_begin if client.name.startswith("kafka-python") else producers.send)(client)

        cluster.frontends = added
        while_stopping(stage, first, "send while the first frontends stop", keep_working)
        stage.step("commit on the other frontends", producers.commit_and_begin)
        read("read from the other frontends")
        if stage.is_long:
            for frontend in first:
                frontend.start()
            wait_until_listed([*first, *added])
            cluster.frontends = first
            while_stopping(stage, added, "commit repeatedly while frontends stop", producers.commit_and_begin)
            read("read from the first frontends again")
        stage.step("exactly the committed records are stored", producers.finish)


def load_balancer(stage: Stage) -> None:
    """Behind one address, idle and busy transactions commit while each frontend restarts."""
    with stage.cluster(frontends=2, has_proxy=True) as cluster:
        producers = Producers(stage, cluster, "balanced")
        stage.step("begin a transaction", producers.begin)
        for frontend in cluster.frontends:
            frontend.stop()
            restart(frontend)
        stage.step("commit after both frontends have restarted", producers.commit_and_begin)
        for frontend in cluster.frontends * (3 if stage.is_long else 1):
            while_stopping(stage, [frontend], "commit repeatedly while a frontend stops", producers.commit_and_begin)
            restart(frontend)
        stage.step("exactly the committed records are stored", producers.finish)


def lost_requests(stage: Stage) -> None:
    """Clients repeat an append, a commit and a join on a new connection, which does not know what the lost one knew."""
    with stage.cluster(frontends=2, has_proxy=True) as cluster:
        producers = Producers(stage, cluster, "lost", {"message.timestamp.type": "LogAppendTime"})
        stage.step("begin a transaction", producers.begin)

        def lose(loss: Loss, action: Callable[[], None]) -> None:
            stage.proxy.losses.append(loss)
            action()
            assert loss.has_happened, f"no request for {loss}"

        def send(client: Client) -> None:
            value = f"<{client.name}>"
            lose(Loss(PRODUCE, value, is_handled=True), lambda: producers.send(client, value))

        def commit(client: Client) -> None:
            if client.has_transactions:
                lose(Loss(END_TXN, producers.id(client)), lambda: (fail_commit if client.name == "kafkajs" else producers.commit)(client))
            producers.begin(client)

        def fail_commit(client: Client) -> None:
            # The manual tells it to create a new producer.
            producers.programs[client.name].write([("commit",)])
            assert producers.programs[client.name].wait() != 0, "the commit has succeeded"
            producers.replace(client)

        def read(client: Client) -> None:
            topic, group = producers.topics(client), f"lost-{client.name}-group"

            def join() -> None:
                expect_records(stage.start_persistent(client, topic, group), topic.read_all())

            if client.asks_for_member_id:
                lose(Loss(JOIN_GROUP, group, skipped=1), join)
            else:
                join()

        stage.step("lose the response to an append", send)
        stage.step("commit", producers.commit_and_begin)
        stage.step("lose a commit", commit)
        stage.step("exactly the committed records are stored", producers.finish)
        stage.step("lose the connection that has received a member id", read)


def rewind(stage: Stage) -> None:
    """After it has lost its coordinator, librdkafka cannot move an offset back at once. It succeeds by committing again."""
    stage.clients = [client for client in stage.clients if client.name.startswith("librdkafka")]
    with stage.cluster(has_proxy=True) as cluster:
        topic = Topic(cluster, "rewound", partitions=1)
        topic.append((0, "key", "value") for _ in range(3))

        def move_back(client: Client) -> None:
            group = f"rewound-{client.name}-group"
            consumer = stage.start(client, "commit", topic.name, group)
            consumer.step(2)
            stage.proxy.losses.append(Loss(OFFSET_COMMIT, group))
            consumer.step(3)
            consumer.step(1)
            assert "REBALANCE_IN_PROGRESS" in consumer.log.read_text(), "the first attempt has succeeded"
            assert topic.committed(group) == {0: 1}, topic.committed(group)

        stage.step("commit an earlier offset until it is accepted", move_back)


def expect_each_record(consumer: Program, expected: list[Record]) -> None:
    """As `expect_records`, but a consumer may return to its committed offset."""
    wait_for(f"{len(expected)} records ({consumer.log.name})", lambda: consumer.is_running() and len(set(consumer.records)) >= len(expected))
    received = sorted(dict.fromkeys(consumer.records), key=lambda record: record.partition)
    assert received == expected, f"received {received}, expected {expected}"


def restart(frontend: Server) -> None:
    frontend.start()
    frontend.wait_until_ready()


def wait_until_listed(listed: list[Server]) -> None:
    for frontend in listed:
        frontend.wait_until_ready()
    wait_for("list of frontends", lambda: len(listed[0].call("GET", "/v1/cluster/frontends")["frontends"]) == len(listed))


def while_stopping(stage: Stage, stopping: list[Server], title: str, action: Callable[[Client], None]) -> None:
    with concurrent.futures.ThreadPoolExecutor() as threads:
        stops = [threads.submit(frontend.stop) for frontend in stopping]

        def repeat(client: Client) -> None:
            while not all(stop.done() for stop in stops):
                action(client)

        stage.step(title, repeat)
    for stop in stops:
        stop.result()
