"""Goal: the files of a release work without a compiler or a clone. containers.sh starts this script.

Method: Podman runs the commands of the manual in place of Docker. Roots from debootstrap replace the base images, so no registry is needed.
"""

import importlib.resources
import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import duckdb

from harness.page import block
from harness.waiting import wait_for

RELEASE, TOOLS = map(Path, sys.argv[1:3])
FLIGHTS = "cli/samples/flights.ndjson"
COMPOSE = "docker-compose -f infra/compose.yaml"
DEADLINE_SECONDS = 900
# The environment of pytest is not activated, so the fixture must find the program without PATH.
INSTALLATION = """
    if command -v cc cargo git objdump; then exit 1; fi
    (cd /release && sha256sum -c SHA256SUMS)
    tar -xzf /release/carnax-*-linux.tar.gz
    carnax-*/carnax demo
    carnax-*/carnax-deploy --help
    python3 -m venv venv
    venv/bin/pip install --no-compile --no-index --find-links /wheels /release/*.whl pytest uv
    venv/bin/carnax demo
    venv/bin/uvx --offline --from /release/carnax_server-*.whl carnax demo
    cat >test_fixture.py <<PYTHON
from carnax import Record

def test_fixture(carnax_client):
    topic = carnax_client.topic("greetings")
    topic.create()
    topic.append(Record("hello"))
    assert [record.value for record in topic.read()] == ["hello"]
PYTHON
    venv/bin/pytest test_fixture.py
"""


def main() -> None:
    os.chdir(Path.home())
    run(f"tar -xzf {RELEASE}/carnax-*-linux.tar.gz")
    os.chdir(next(Path.home().glob("carnax-*")))
    for part in sys.argv[3:] or ["12", "13", "compose"]:
        if part == "compose":
            check_compose()
        else:
            check_installation(part)
            check_image(part)
        print(f"{part}: passed")


def check_installation(debian: str) -> None:
    mounts = f"-v {RELEASE}:/release:ro -v {TOOLS}/wheels:/wheels:ro"
    run(f'podman run --rm --user nobody --env HOME=/tmp --workdir /tmp {mounts} {base_image(debian)} bash -euc "$1"', INSTALLATION)


def check_image(debian: str) -> None:
    base_image(debian)
    build, start = block("operate/deployment.md#Containers", {"docker ": "podman "}).splitlines()
    start = start.replace(" run ", " run --detach --name dev ")
    run(build.replace(" build ", f" build --build-arg DEBIAN={debian} "))
    run("podman run --rm carnax:local demo")

    run(start)
    wait_until_ready()
    run(f"kcat -P -b 127.0.0.1:9092 -t flights -l {FLIGHTS}")
    run("podman rm --force dev")

    # The records stay in the volume. A token closes the server, also for later starts without it.
    token = "carnax_ops_" + "1f" * 32
    run(start.replace(" run ", f" run --env CARNAX_ADMIN_TOKEN={token} "))
    wait_until_ready()
    assert status("/v1/topics") == "401"
    assert sorted(run(f"CARNAX_TOKEN={token} ./carnax consume flights").splitlines()) == sorted(Path(FLIGHTS).read_text().splitlines())
    run("podman rm --force dev")
    run(start)
    wait_until_ready()
    assert status("/v1/topics") == "401"
    run("podman rm --force dev")

    assert "but no command" in run("! podman run --rm --timeout 120 --env CARNAX_METADATA=127.0.0.1:7001 carnax:local 2>&1")
    assert "CARNAX_" not in run("podman run --rm --entrypoint env carnax:local"), "the defaults of dev reach other programs"
    run("podman volume rm carnax && podman untag carnax:local")


def check_compose() -> None:
    (store,) = re.findall(r"\S+/seaweedfs:\S+", Path("infra/compose.yaml").read_text())
    run(f"c=$(buildah from {base_image('13')}); buildah copy $c {TOOLS}/conda/bin/weed /usr/bin/; buildah commit --rm $c {store}")
    os.environ.update(DOCKER_HOST="unix:///run/podman.sock", DOCKER_BUILDKIT="0")
    subprocess.Popen(["podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"]], stderr=subprocess.DEVNULL)
    wait_for("the API of Podman", Path("/run/podman.sock").exists, DEADLINE_SECONDS)
    threading.Thread(target=run_health_checks, daemon=True).start()

    try:
        run(block("operate/deployment.md#Compose", {"docker compose": "docker-compose"}))
        check_table(copies=1)
        run(f"{COMPOSE} down && {COMPOSE} up --wait && kcat -P -b 127.0.0.1:9091 -t flights -l {FLIGHTS}")
        check_table(copies=2)
        run(f"{COMPOSE} run --rm carnax doctor")
    except Exception:
        print(run(f"{COMPOSE} logs --tail 20 2>&1"))
        raise


def check_table(copies: int) -> None:
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        for name in ["avro", "httpfs", "iceberg"]:
            package = importlib.resources.files(f"duckdb_extension_{name}")
            database.load_extension(f"{package}/extensions/v{duckdb.__version__}/{name}.duckdb_extension")
        expected = database.execute(f"SELECT origin, {copies} * count(*) FROM '{FLIGHTS}' GROUP BY origin").fetchall()
        actual = database.execute(block("operate/deployment.md#Compose", language="sql")).fetchall()
    assert sorted(actual) == sorted(expected), actual


def run_health_checks() -> None:
    """Podman leaves their timers to systemd."""
    while True:
        subprocess.run("podman ps --quiet --filter health=starting | xargs -rn 1 podman healthcheck run", shell=True, capture_output=True)
        time.sleep(3)


def base_image(debian: str) -> str:
    name = f"docker.io/library/debian:{debian}-slim"
    run(f"""
        podman image exists {name} && exit
        tar -cC {TOOLS}/debian-{debian} . |
            podman import --change 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' --change 'ENV AWS_EC2_METADATA_DISABLED=true' - {name}
    """)
    return name


def wait_until_ready() -> None:
    wait_for("the published port", lambda: status("/readyz") == "200", 120)


def status(path: str) -> str:
    return run(f"curl --silent --max-time 5 --output /dev/null --write-out '%{{http_code}}' 127.0.0.1:8080{path} || true")


def run(script: str, *arguments: str) -> str:
    command = ["bash", "-euo", "pipefail", "-c", script, "bash", *arguments]
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    assert result.returncode == 0, f"exit code {result.returncode}: {script}\n{result.stdout}{result.stderr}"
    return result.stdout


if __name__ == "__main__":
    main()
