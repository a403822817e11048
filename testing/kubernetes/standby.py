"""A planned fail-over to a second release of the chart, and the way back. The Kafka clients know both addresses, and keep running."""

import json
import os
import pathlib

from harness.page import block
from harness.waiting import wait_for
from load import PARTITIONS, Load
from manual import preamble
from scenarios import BUCKET, VALUES, install, voters
from shell import attempt, run

EAST, WEST = "carnax", "west"
WEST_BUCKET = "s3://test-bucket/west"
# The requested memory of both clusters must fit on one machine.
FRONTEND = VALUES["frontend"] | {"replicas": 1}
STORE_KEYS = "--from-env-file <(env | grep ^AWS_)"


def standby() -> None:
    install(frontend=FRONTEND)
    run(f"carnax cluster settings backup.heartbeat.ms=10000 && carnax topic create orders --partitions {PARTITIONS}")
    install_follower()
    load = Load("orders", f"carnax.{EAST}.svc:9092,carnax.{WEST}.svc:9092")
    load.check()
    promote(WEST, load)

    way_back = block("operate/kubernetes.md#Standby#3", {"s3://carnax-west/prod": WEST_BUCKET, "us-west-2": "us-east-1"})
    run_in(EAST, f"kubectl create secret generic primary-store {STORE_KEYS}\n{way_back}")
    promote(EAST, load)
    load.stop()


def run_in(namespace: str, script: str) -> str:
    return run((preamble() + script).replace("namespace carnax", f"namespace {namespace}"))


def install_follower() -> None:
    """Both releases get the same token, and the clients trust both CAs."""
    values = VALUES | {
        "objectStore": VALUES["objectStore"] | {"url": WEST_BUCKET},
        "frontend": FRONTEND,
        "standby": {"mode": "follow", "primary": {"url": BUCKET}},
        "adminToken": {"secret": "shared-token"},
    }
    pathlib.Path("values.yaml").write_text(json.dumps(values))
    secrets = f"""
        kubectl create secret generic primary-store {STORE_KEYS}
        kubectl create secret generic shared-token --from-literal=token="$CARNAX_TOKEN"
    """
    run_in(WEST, block("operate/kubernetes.md#Install", {"helm install": f"{secrets}helm install"}))
    run(r"kubectl get configmap carnax-ca -o jsonpath='{.data.ca\.crt}' >>ca.pem")


def promote(namespace: str, load: Load) -> None:
    run_in(namespace, "kubectl rollout status deployment/standby --timeout 5m")
    wait_for("the first copy", lambda: attempt("sleep 2; " + block("operate/kubernetes.md#Standby")).returncode == 0)
    run_in(namespace, block("operate/kubernetes.md#Standby#2"))
    print(pathlib.Path("promotion-report.txt").read_text())

    os.environ["CARNAX_ENDPOINT"] = f"https://carnax.{namespace}.svc:8080"
    load.check()
    assert len(voters()) == 3
    run("helm test carnax")
