"""Share consumers of Kafka clients and an HTTP worker share one queue.

    PROGRAM share TOPIC GROUP    rejects the value `reject`, and releases any other until it was delivered as often as it says. Prints `record …`
                                 as in clients.py after the broker has confirmed its acceptance, until its input ends
"""

import contextlib
import dataclasses
from typing import Any

from clients import JAVA_4, Client, Program, java
from harness.servers import Cluster
from harness.waiting import wait_for
from report import Report
from zones import PARTITIONS, Topic, create_token, login

NAME = "share"
JAVA_WORKER = dataclasses.replace(JAVA_4, command=java("4.3", "ShareWorker"))
# The values that are appended to each partition at a time.
VALUES = ["reject", "2", "3", *["1"] * 17]
# Each worker has to accept this many messages.
ACCEPTED_MIN = 20


class HttpWorker:
    def __init__(self, cluster: Cluster, token: str) -> None:
        self.frontend, self.headers = cluster.frontends[1], {"authorization": f"Bearer {token}"}
        self.accepted: list[tuple[int, int]] = []

    def call(self, action: str, body: dict[str, Any]) -> Any:
        return self.frontend.call("POST", f"/v1/queues/{NAME}/{action}", body, self.headers)

    def work(self) -> None:
        settle: dict[str, list[Any]] = {"ack": [], "release": [], "reject": []}
        for message in self.call("receive", {"max": 10, "wait_ms": 500})["messages"]:
            if message["value"] == "reject":
                settle["reject"].append(message["receipt"])
            elif message["deliveries"] < int(message["value"]):
                settle["release"].append({"receipt": message["receipt"]})
            else:
                settle["ack"].append(message["receipt"])
                self.accepted.append((message["partition"], message["offset"]))
        if any(settle.values()):
            results = self.call("settle", settle)["results"]
            assert all(result["result"] == "done" for result in results), results


def share(cluster: Cluster, report: Report, clients: list[Client]) -> None:
    """Runs all clients at once, so they pass or fail together."""
    if clients:
        together = dataclasses.replace(clients[0], name=" ".join(client.name for client in clients))
        report.for_each("share a queue with an HTTP worker", [together], lambda _: share_queue(cluster, clients))


def share_queue(cluster: Cluster, clients: list[Client]) -> None:
    frontend, token = cluster.frontends[0], create_token(cluster, NAME)
    jobs, dead = Topic(cluster, NAME), Topic(cluster, f"{NAME}-dead")
    # No lease expires, so no message may be accepted twice.
    config = {"lease.ms": 3_600_000, "dead.letter.topic": dead.name}
    frontend.call("PUT", f"/v1/queues/{NAME}", {"topics": [jobs.name], "config": config})
    http = HttpWorker(cluster, token)
    with contextlib.ExitStack() as stack:
        programs = [stack.enter_context(Program(client, login(cluster, token), cluster.folder, "share", jobs.name, NAME)) for client in clients]

        def is_drained() -> bool:
            http.work()
            queue = frontend.call("GET", f"/v1/queues/{NAME}")
            return all(program.is_running() for program in programs) and queue["backlog"] + queue["leased"] + queue["waiting"] == 0

        def all_have_worked() -> bool:
            for partition in range(PARTITIONS):
                records = [{"key": "job", "value": value} for value in VALUES]
                frontend.call("POST", f"/v1/topics/{jobs.name}/partitions/{partition}/records", {"records": records})
            wait_for("empty queue", is_drained)
            return min(len(http.accepted), *(len(program.records) for program in programs)) >= ACCEPTED_MIN

        wait_for(f"{ACCEPTED_MIN} messages for each worker", all_have_worked)
        for program in programs:
            program.finish()

    stored = jobs.read_on()
    accepted = http.accepted + [(record.partition, record.offset) for program in programs for record in program.records]
    expected = [(record.partition, record.offset) for record in stored if record.value != "reject"]
    assert sorted(accepted) == expected, f"accepted {len(accepted)} messages, {len(set(accepted))} different ones, expected {len(expected)}"
    wait_for("copies of the dead letters", lambda: frontend.call("GET", f"/v1/queues/{NAME}")["dead"] == 0)
    letters = [record.value for record in dead.read_on()]
    assert letters == ["reject"] * (len(stored) - len(expected)), f"dead letters: {letters}"
