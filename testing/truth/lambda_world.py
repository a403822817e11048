"""A cluster whose only frontends are the Lambda functions of the Terraform modules, with their policies and their alarms."""

import contextlib
import operator
import time
from collections.abc import Iterator
from typing import Any

from lambda_cluster import LambdaCluster
from templates import WAKEUP_QUEUE, Deployment

from harness.servers import S3_LATENCY
from store_faults import Authorizer
from world import Programs, World

# The schedule of the function `monitor` is a minute, which would hide how soon its metrics are right.
MONITOR_SECONDS = 8
# No case needs the first two, and `Alarms` replaces the third.
LEFT_OUT = ["glue", "ingest", 'schedule["monitor"]']
COMPARISONS = {"LessThanThreshold": operator.lt, "GreaterThanThreshold": operator.gt}


class Alarms:
    """Evaluates the metrics of the function `monitor`. An alarm that needs N periods fires after a breach of N - 1 periods."""

    def __init__(self, cluster: LambdaCluster) -> None:
        self.monitor = cluster.function("monitor")
        self.alarms = cluster.deployment.all("aws_cloudwatch_metric_alarm", namespace="Carnax")
        self.metrics: dict[str, Any] = {}
        self.due = 0.0
        # Since when each alarm is breached.
        self.breached: dict[str, float] = {}

    def firing(self) -> list[str]:
        """The text includes the reasons in the log of the function, to which the alarms refer."""
        if time.monotonic() >= self.due:
            self.metrics = self.monitor.invoke({})
            now = time.monotonic()
            self.due = now + MONITOR_SECONDS
            names = [alarm["alarm_name"] for alarm in self.alarms if self.is_breached(alarm)]
            self.breached = {name: self.breached.get(name, now) for name in names}

        reasons = " ".join(self.metrics["reasons"])
        return [f"{alarm['alarm_name']}: {alarm['alarm_description']} {reasons}" for alarm in self.alarms if self.fires(alarm)]

    def fires(self, alarm: dict[str, Any]) -> bool:
        since = self.breached.get(alarm["alarm_name"])
        return since is not None and time.monotonic() - since >= (alarm["datapoints_to_alarm"] - 1) * alarm["period"]

    def is_breached(self, alarm: dict[str, Any]) -> bool:
        value = self.metrics.get(alarm["metric_name"])
        if value is None:
            return bool(alarm["treat_missing_data"] == "breaching")
        return bool(COMPARISONS[alarm["comparison_operator"]](value, alarm["threshold"]))


@contextlib.contextmanager
def on_lambda(programs: Programs, nodes: int, deployment: Deployment) -> Iterator[World]:
    resources = [resource for resource in deployment.resources if not is_left_out(resource)]
    with LambdaCluster(programs.folder, programs.store, Deployment(resources), nodes) as cluster:
        authorizer = Authorizer(cluster.iam.allows)
        cluster.authorizer = authorizer.listener
        cluster.listeners.append(authorizer.listener)
        cluster.deploy(S3_LATENCY)
        for name in ["maintenance", "monitor"]:
            cluster.function(name).rotates = False
        cluster.start_triggers()

        yield World(
            cluster,
            authorizer,
            cluster.function("http-tokens").role,
            cluster.queue(WAKEUP_QUEUE),
            has_kafka=False,
            alerts=Alarms(cluster).firing,
            set_workers=lambda runs: set_workers(cluster, runs),
            drop_caches=cluster.function("http-tokens").replace_environments,
        )


def is_left_out(resource: dict[str, Any]) -> bool:
    names = f"{resource['address']} {resource['values'].get('alarm_name')}"
    return any(part in names for part in LEFT_OUT)


def set_workers(cluster: LambdaCluster, runs: bool) -> None:
    """As with a reserved concurrency of zero."""
    cluster.function("maintenance").is_deleted = not runs
