"""Runs one scenario on a new Kubernetes: `main.py SCENARIO PROGRAMS TOOLS`. Start it with run.sh."""

import os
import pathlib
import shutil
import sys

import images
import machine
import scenarios
import standby
from harness.page import ROOT
from manual import VERSION
from shell import attempt, run

SCENARIOS = {
    each.__name__: each for each in (scenarios.chart, scenarios.upgrade, scenarios.outage, scenarios.identity, scenarios.manifests, standby.standby)
}


def main(name: str, programs: pathlib.Path, tools: pathlib.Path) -> None:
    if name not in SCENARIOS:
        sys.exit(f"unknown scenario {name}: expected one of {', '.join(SCENARIOS)}")
    logs = tools / "logs" / name
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    print(f"== {name}, with logs in {logs}")
    machine.start(tools / "debian", logs)
    machine.spawn("carnax-s3-test-server", f"--listen {machine.HOST}:9000")
    os.environ.update(AWS_ACCESS_KEY_ID="test-access-key", AWS_SECRET_ACCESS_KEY="test-secret-key")
    images.load_programs(programs, VERSION)
    run(f"mkdir infra && cp -RL {ROOT}/infra/{{chart,kubernetes}} infra/ && helm package infra/chart")
    try:
        SCENARIOS[name]()
    finally:
        (logs / "objects.log").write_text(attempt("kubectl get pods,pvc,pdb,events --all-namespaces").stdout)
    print(f"{name}: passed")


if __name__ == "__main__":
    main(sys.argv[1], pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]))
