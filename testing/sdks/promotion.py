"""Moves the gateway of a running client to a promoted standby."""

import pathlib
import subprocess

from harness.network import Loopback
from harness.process import Process
from harness.servers import NODE_PORT, Cluster
from harness.waiting import DEADLINE_SECONDS
from sdk import Sdk
from trial import Trial


def cluster_of(programs: pathlib.Path) -> Cluster:
    """One node and one frontend with access tokens, which are not started yet."""
    cluster = Cluster(programs, programs, Loopback(), frontends=1, nodes=1)
    cluster.settings |= {"CARNAX_BACKUP_INTERVAL_MS": "1000", "CARNAX_LINGER_MS": "0"}
    # No wake-up may leave the machine.
    cluster.settings["AWS_ENDPOINT_URL_SQS"] = f"http://{cluster.frontends[0].http_address}"
    cluster.frontends[0].timeout = DEADLINE_SECONDS
    return cluster


def workers_and_followers_move_to_the_standby(trial: Trial) -> None:
    programs, shared = trial.sdk.cluster.programs, trial.sdk
    with cluster_of(programs) as primary, cluster_of(programs) as standby:
        primary.start(store_options=primary.folder_store())
        primary.carnax("cluster", "settings", "backup.heartbeat.ms=500")
        store = standby.folder_store()
        assert isinstance(store, dict)
        follower = Process("follower", programs / "carnax-metadata-node", standby.folder)
        follower.arguments = ["standby", "follow", "--http-listen", f"{Loopback().add('follower')}:11808"]
        follower.settings = store | {"CARNAX_PRIMARY": primary.settings["CARNAX_OBJECT_STORE"], "CARNAX_STANDBY_INTERVAL": "200ms"}
        standby.clients.append(follower)
        follower.start()

        sdk = trial.sdk = Sdk(primary, shared.driver, shared.name)
        sdk.settings, trial.gateway.frontend = shared.settings, sdk.frontend.http_address
        trial.shorten_timeout()
        trial.serve()
        # This job runs during the promotion.
        trial.add("wait")
        trial.wait_for_followers()
        status = [str(follower.program), "standby", "status"]
        trial.wait_for("the first copy", lambda: subprocess.run(status, env=store, capture_output=True).returncode == 0)
        node = standby.nodes[0]
        place = ["--dir", str(standby.folder / node.name), "--node-listen", f"{node.address}:{NODE_PORT}"]
        promoted = subprocess.run([follower.program, "standby", "promote", *place], env=follower.settings, capture_output=True, text=True)
        assert promoted.returncode == 0, promoted.stdout + promoted.stderr
        sdk.obstacle.unlink()
        standby.start(store_options=store)
        sdk.frontend = standby.frontends[0]
        trial.gateway.frontend = sdk.frontend.http_address
        trial.advance()
