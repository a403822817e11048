"""What an operator does with a cluster, by the commands of the manual. Each scenario gets a new Kubernetes and an empty bucket."""

import base64
import json
import os
import pathlib
import subprocess
import time
from typing import Any

import images
from harness.page import ROOT, block
from harness.waiting import wait_for
from load import PARTITIONS, Load
from machine import HOST, LOAD_BALANCER, ZONE
from manual import IMAGE, VERSION, change, follow, preamble
from shell import attempt, get, refused, run

# The commit and the version of the previous release, and of the one before it.
*_, UNSUPPORTED, PREVIOUS = map(str.split, (ROOT / "testing/released/releases.txt").read_text().splitlines())
BUCKET, S3_ENDPOINT = "s3://test-bucket/prod", f"http://{HOST}:9000"
# All pods must fit on one small machine.
VALUES: dict[str, Any] = {
    "objectStore": {"url": BUCKET, "region": "us-east-1", "endpoint": S3_ENDPOINT, "pathStyle": True},
    "metadata": {"onePerMachine": False, "cpu": "100m"},
    "frontend": {"cpu": "100m"},
}
PATCHES = """
patches:
  - target: { kind: StatefulSet }
    patch: '[{"op": "replace", "path": "/spec/template/spec/containers/0/resources/requests/cpu", "value": "100m"}]'
  - target: { kind: StatefulSet, name: metadata }
    patch: '[{"op": "remove", "path": "/spec/template/spec/affinity"}]'
"""
# The producer sends this many in two intervals of the backup.
BACKUP_RECORDS = 200
READY = "kubectl rollout status statefulset --timeout 10m"


def chart() -> None:
    install(external={"host": LOAD_BALANCER})
    load = start_load()
    connect_from_outside()
    refused(change("--set restore.enabled=true"), "would stop a working cluster")
    grow()
    load.check()

    before = voters()
    follow("operate/kubernetes.md#A lost volume")
    assert len(voters()) == 5 and [address for address, node in voters().items() if before[address] != node] == ["metadata-1.metadata:7001"]
    load.check()
    shrink()
    load.check()

    first = max(0, len(load.acknowledged) - BACKUP_RECORDS)
    follow("operate/kubernetes.md#Restore")
    print(pathlib.Path("restore-report.txt").read_text())
    load.check(range(first, load.sent))
    assert len(voters()) == 3
    run("helm test carnax")
    load.stop()


def upgrade() -> None:
    """The previous release runs from its manifests, which are adopted without TLS."""
    version = load_release(*PREVIOUS)
    pathlib.Path("values.yaml").write_text(json.dumps(VALUES))
    run(preamble() + "kubectl apply -f infra/kubernetes/namespace.yaml")
    run("kubectl create secret generic object-store --from-env-file <(env | grep ^AWS_)")
    run(f"helm template carnax old -f values.yaml --set tls.betweenServers=false,tls.clients=false --no-hooks | kubectl apply -f - && {READY}")
    use_service("http")
    load = start_load()
    before = voters()
    level = status()["feature_level"]

    follow("operate/chart.md#From manifests to the chart", {"RUNNING_VERSION": version})
    load.check()
    run(change(f"--set metadata.featureLevelMax={level} --set image.tag= --wait --timeout 15m"))
    assert status()["feature_level_max"] == level
    run(change(f"--set metadata.featureLevelMax=0 --set image.tag={version} --wait --timeout 15m"))
    load.check()

    follow("operate/kubernetes.md#Upgrade", {"RUNNING_VERSION": version})
    wait_for("a higher feature level", lambda: attempt("carnax cluster upgrade").returncode == 0)
    load.check()
    follow("operate/chart.md#Turning on TLS")
    load.check()
    assert running_versions() == {VERSION} and status()["feature_level"] > level and voters() == before
    load.stop()
    run(change("--set tls.clients=true --wait && helm test carnax"))


def outage() -> None:
    """A release before the previous one cannot be upgraded while it runs."""
    version = load_release(*UNSUPPORTED)
    pathlib.Path("values.yaml").write_text(json.dumps(VALUES | {"tls": {"clients": False}}))
    run(preamble() + "CHART=old\n" + block("operate/kubernetes.md#Install"))
    use_service("http")
    run(f"$RELEASED/carnax topic create orders --partitions {PARTITIONS}")
    load = Load("orders", "carnax.carnax.svc:9092")
    load.check()

    refused(change("--set image.tag="), f"runs version {UNSUPPORTED[1]}, but a rolling upgrade needs {PREVIOUS[1]}")
    assert running_versions() == {version}
    follow("operate/kubernetes.md#From 0.6 or older")
    load.check()
    assert running_versions() == {VERSION} and len(voters()) == 3
    load.stop()


def load_release(commit: str, release: str) -> str:
    """Loads its image, and puts its chart into the folder `old`. Returns the tag."""
    run(f"mkdir released && git -C {ROOT} archive {commit} infra/chart infra/monitoring | tar -xC released")
    run(f"helm package released/infra/chart --app-version {release}.0 --destination released")
    run("mkdir old && tar --strip-components 1 -xzf released/*.tgz -C old")
    images.load_programs(pathlib.Path(os.environ["RELEASED"]), f"{release}.0")
    return f"{release}.0"


def running_versions() -> set[str]:
    return {pod["spec"]["containers"][0]["image"].split(":")[1] for pod in get("pods")["items"] if pod["status"]["phase"] == "Running"}


def identity() -> None:
    """Also has the options for zones, autoscaling and mirrors."""
    install(frontend={"cpu": "100m", "zones": [ZONE], "autoscaling": {"enabled": True}})
    run("kubectl create namespace shop && carnax topic create visits --partitions 1")
    follow("operate/chart.md#Service accounts of clients")
    pod = block("operate/chart.md#Service accounts of clients", IMAGE, "yaml")
    run("kubectl create -f - && kubectl -n shop wait --for condition=Ready pod/visits", pod)
    in_pod = "kubectl -n shop exec visits --"
    token = run(f"{in_pod} cat /etc/carnax/token | tee first-token")
    assert "User:k8s:shop:default" in run("carnax --token-file first-token whoami")
    refused(f"{in_pod} carnax topic create other", "forbidden")
    refused(f"{in_pod} carnax --token-file /var/run/secrets/kubernetes.io/serviceaccount/token whoami", "audience")

    run("kubectl create secret generic sources --from-literal=old.properties=bootstrap.servers=127.0.0.1:9")
    run(change("--set mirrorSources.secret=sources --wait"))
    assert get("horizontalpodautoscalers")["items"][0]["status"]["currentReplicas"] == 2
    assert "127.0.0.1:9" in run(f"kubectl exec frontend-{ZONE}-1 -- sh -c 'cat $CARNAX_MIRROR_SOURCES/old.properties'")

    print("Waiting for the end of the first token: Kubernetes issues none for less than ten minutes")
    time.sleep(max(0, json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"] - time.time()))
    wait_for("its refusal", lambda: "expired" in attempt("sleep 5; carnax --token-file first-token whoami").stderr)
    count = len(visits())
    wait_for("records with the second token", lambda: len(visits()) > count + 5)
    values = visits()
    assert values == list(range(1, len(values) + 1)), values
    assert get("-n shop pod/visits")["status"]["containerStatuses"][0]["restartCount"] == 0 and not get("-n shop secrets")["items"]
    print(f"  {len(values)} records from one process, across a rotation")


def manifests() -> None:
    prepare_manifests("infra/kubernetes/tls")
    follow("operate/chart.md#Plain manifests")
    run(READY)
    connect()
    load = start_load()
    wait_for("records in the backup", lambda: len(load.acknowledged) > BACKUP_RECORDS + 30)
    first = len(load.acknowledged) - BACKUP_RECORDS
    run(r"cp -R infra/kubernetes/tls restoring && sed -i 's/# \(- restore\|replicas\)/\1/' restoring/kustomization.yaml")
    script = block("operate/kubernetes.md#Restore").replace("change --set restore.enabled=true", "kubectl apply -k restoring")
    run(script.replace("change --set restore.enabled=false --wait", f"kubectl apply -k infra/kubernetes/tls && {READY}"))
    print("Restore")
    load.check(range(first, load.sent))
    load.stop()


def install(**values: object) -> None:
    pathlib.Path("values.yaml").write_text(json.dumps(VALUES | values))
    follow("operate/kubernetes.md#Install")
    labelled = attempt("kubectl label namespace carnax pod-security.kubernetes.io/enforce=restricted")
    assert labelled.returncode == 0 and not labelled.stderr, labelled.stderr
    connect()


def prepare_manifests(folder: str) -> None:
    file = pathlib.Path(folder, "kustomization.yaml")
    text = file.read_text().replace("s3://carnax/prod", BUCKET)
    file.write_text(f"{text}      - AWS_ENDPOINT_URL_S3={S3_ENDPOINT}\n      - CARNAX_S3_PATH_STYLE=true{PATCHES}")
    run(preamble() + "kubectl apply -f infra/kubernetes/namespace.yaml")
    run("kubectl create secret generic object-store --from-env-file <(env | grep ^AWS_)")


def connect() -> None:
    with subprocess.Popen(["kubectl", "port-forward", "service/carnax", "8080"], stdout=subprocess.PIPE) as forward:
        try:
            assert forward.stdout and forward.stdout.readline()
            follow("operate/kubernetes.md#Connect")
        finally:
            forward.kill()
    # A forwarded port would end with its pod.
    os.environ["CARNAX_CA_FILE"] = "ca.pem"
    use_service("https")


def use_service(scheme: str) -> None:
    os.environ["CARNAX_ENDPOINT"] = f"{scheme}://carnax.carnax.svc:8080"
    os.environ["CARNAX_TOKEN"] = base64.b64decode(get("secret/admin-token")["data"]["token"]).decode()


def start_load() -> Load:
    run(f"carnax topic create orders --partitions {PARTITIONS}")
    refused("CARNAX_TOKEN= carnax topic list", "token")
    load = Load("orders", "carnax.carnax.svc:9092")
    load.check()
    return load


def connect_from_outside() -> None:
    """Assigns the address as the controller of a cloud would. kube-proxy then forwards it."""
    address = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": LOAD_BALANCER}]}}})
    run(f"kubectl patch service carnax-external --subresource status --patch '{address}' && carnax topic create outside --partitions {PARTITIONS}")
    print("Kafka from outside\n" + run(f"nsenter --net=/run/netns/outside python3 {ROOT}/testing/kubernetes/load.py {LOAD_BALANCER}:9094"), end="")


def grow() -> None:
    secrets = "kubectl get secret admin-token carnax-ca carnax-tls metadata-tls -o jsonpath={..data}"
    before = run(secrets)
    run(change("--set metadata.replicas=5"))
    run("kubectl wait --for create pod/metadata-4")
    wait_for("two learners", lambda: len(status()["nodes"]) == 5)
    refused("kubectl wait --for condition=Ready pod/metadata-4 --timeout 12s", "timed out")
    assert get("pdb/metadata")["status"]["disruptionsAllowed"] == 0, "learners do not count"
    follow("operate/kubernetes.md#Five metadata nodes")
    run("kubectl wait pdb/metadata --for jsonpath={.status.disruptionsAllowed}=2")
    assert len(voters()) == 5 and run(secrets) == before


def shrink() -> None:
    refused(change("--set metadata.replicas=3"), "still votes")
    for node in [voters()[f"metadata-{number}.metadata:7001"] for number in (3, 4)]:
        if status()["leader"] == node:
            run("carnax cluster transfer-leader")
        run(f"carnax cluster remove {node}")
    run("kubectl wait --for condition=Ready=false pod/metadata-3 pod/metadata-4 --timeout 2m")
    run(change("--set metadata.replicas=3 --wait && kubectl delete pvc data-metadata-3 data-metadata-4 && helm test carnax"))
    run("kubectl wait pdb/metadata --for jsonpath={.status.disruptionsAllowed}=1")
    print("Three metadata nodes again")


def status() -> Any:
    return json.loads(attempt("carnax cluster status --output json").stdout)["metadata"]


def voters() -> dict[str, int]:
    return {node["address"]: node["node"] for node in status()["nodes"] if node["role"] == "voter"}


def visits() -> list[int]:
    return [int(json.loads(line)["value"]) for line in run("carnax consume visits --output json").splitlines()]
