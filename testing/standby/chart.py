"""Runs the follower and the promotion with the arguments, variables and probes that the chart renders. Only addresses and folders are replaced."""

import json
import pathlib
import subprocess
from typing import Any

import yaml  # type: ignore[import-untyped]

import regions
import view
from buckets import Bucket
from harness.servers import NODE_PORT
from harness.waiting import wait_for
from regions import Regions, Site, Standby

CHART = pathlib.Path(__file__).parents[2] / "infra/chart"


def place(bucket: Bucket) -> dict[str, object]:
    return {"url": bucket.url, "region": bucket.settings["AWS_REGION"], "endpoint": bucket.endpoint, "pathStyle": True}


def render(world: Regions, mode: str) -> dict[str, Any]:
    """The objects by their kind and name."""
    values = {"objectStore": place(world.west), "standby": {"mode": mode, "primary": place(world.east)}, "metadata": {"replicas": 1}}
    command = ["helm", "template", "carnax", str(CHART), "--values", str(CHART / "ci/standby-values.yaml"), "--values", "-"]
    text = subprocess.run(command, input=json.dumps(values), check=True, stdout=subprocess.PIPE, text=True).stdout
    objects = {f"{entry['kind']}/{entry['metadata']['name']}": entry for entry in yaml.safe_load_all(text) if entry}
    assert objects["StatefulSet/metadata"]["spec"]["replicas"] == 0 and "StatefulSet/frontend" not in objects, "other servers run"
    return objects


def container(world: Regions, objects: dict[str, Any], name: str) -> tuple[Any, dict[str, str]]:
    """The only container of an object, and the variables that Kubernetes gives it."""
    [spec] = objects[name]["spec"]["template"]["spec"]["containers"]
    logins = {"object-store": world.west.login("writer"), "primary-store": world.east.login("fencer")}
    variables = {"AWS_EC2_METADATA_DISABLED": "true"}
    for source in spec["envFrom"]:
        if "secretRef" in source:
            data = {key: logins[source["secretRef"]["name"]][key] for key in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]}
        else:
            data = objects[f"ConfigMap/{source['configMapRef']['name']}"]["data"]
        variables |= {source.get("prefix", "") + key: value for key, value in data.items()}
    return spec, variables | {entry["name"]: entry["value"] for entry in spec["env"]}


def replace(variables: dict[str, str], **values: str) -> dict[str, str]:
    assert values.keys() <= variables.keys(), variables
    return variables | values


def run(programs: pathlib.Path, seed: int, short: bool) -> None:
    with regions.running(programs, nodes=1) as world:
        east, west, standby = Site(world, world.east), Site(world, world.west), Standby(world, world.east, world.west)
        east.start_as_primary()
        east.frontend.call("PUT", "/v1/topics/orders", {"partitions": 1})
        east.frontend.call("POST", "/v1/topics/orders/records", {"records": [{"value": "1 hat"}]})

        follower = standby.follower
        spec, variables = container(world, render(world, "follow"), "Deployment/standby")
        [port] = spec["ports"]
        assert variables["CARNAX_STANDBY_HTTP_LISTEN"] == f"0.0.0.0:{port['containerPort']}"
        follower.arguments, follower.settings = spec["args"], replace(variables, CARNAX_STANDBY_HTTP_LISTEN=follower.http_address)
        follower.start()
        wait_for("first copy", lambda: follower.running() and follower.metric("carnax_standby_complete"))
        for probe in ["readinessProbe", "livenessProbe"]:
            follower.open("GET", spec[probe]["httpGet"]["path"]).close()
        # As with `kubectl exec`.
        assert standby.report(variables, "standby", "status")["phase"] == "following"
        follower.stop()

        spec, variables = container(world, render(world, "promote"), "Job/promotion")
        [node] = west.cluster.nodes
        address, folder = f"{node.address}:{NODE_PORT}", str(west.cluster.folder / node.name)
        variables = replace(variables, CARNAX_NODE_LISTEN=address, CARNAX_NODE_ADVERTISE=address, CARNAX_NODE_DIR=folder)
        assert standby.report(variables, *spec["args"])["promotion"]["planned"]
        east.kill()
        west.start()
        assert [record["value"] for record in view.records(west.frontend, "orders")] == ["1 hat"]
