"""What Kafka transactions cost, compared with the same work without them."""

import statistics

import report
from clients import COMMITS, JAVA, Client, Load
from cluster import Plan
from run import Run
from traffic import Traffic

PLAN = Plan(frontends=1)
COMMIT_MS = 100
ROUNDS = 3
# What the program `commits` writes into the field `producer` of its log.
OFFSET_COMMIT, TRANSACTION_COMMIT = 0, 1


def commit_time(run: Run) -> None:
    """The commit of a transaction with a record and an offset, in turns with a plain commit of an offset."""
    with run.cluster(PLAN) as cluster:
        load = Load("commits", 1, window=round(run.seconds * 10), durability="quorum")
        cluster.create_topic(load.topic, load.partitions, load.durability)
        client = Client(cluster, COMMITS, load, 0)
        assert client.finish() == cluster.stored_records(load.topic) == load.window
        plain, transactional = (
            sorted((entry.done - entry.sent) / 1e6 for entry in client.entries() if entry.producer == kind)
            for kind in [OFFSET_COMMIT, TRANSACTION_COMMIT]
        )
        for name, index in [("p50", load.window // 2), ("p99", load.window * 99 // 100)]:
            target = round(plain[index] + 3, 1) if name == "p50" else None
            report.line(run.name, f"{name}, ms", transactional[index], at_most=target, details=f"offset commit {plain[index]:.2f}")


def transactional_producer(run: Run) -> None:
    """A Java producer that sends as fast as it can and commits every 100 ms, in turns with an idempotent one."""
    rates: dict[int, list[float]] = {0: [], COMMIT_MS: []}
    with run.cluster(PLAN) as cluster:
        for number in range(ROUNDS):
            for commit_ms in list(rates)[:: -1 if number % 2 else 1]:
                load = Load(f"commits-{commit_ms}-{number}", 1, window=2_000, durability="quorum", commit_ms=commit_ms)
                traffic = Traffic(cluster, JAVA, load)
                window = traffic.measure(run.seconds / 12)
                traffic.replay()
                rates[commit_ms].append(window.rate(traffic.acknowledged) * load.bytes / 1e6)
                cluster.remove_topic(load.topic)
    shares = sorted(100 * transactional / plain for plain, transactional in zip(*rates.values(), strict=True))
    plain, transactional = map(statistics.median, rates.values())
    details = f"{shares[0]:.0f} to {shares[-1]:.0f}; {transactional:.1f} and {plain:.1f} MB/s"
    report.line(run.name, "throughput, % of an idempotent producer", statistics.median(shares), at_least=90, details=details)
