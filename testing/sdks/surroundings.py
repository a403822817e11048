"""A cluster with what the remaining calls need: the source of a mirror, an identity provider and further metadata nodes."""

import contextlib
import http.server
import json
import threading
import urllib.parse
from collections.abc import Callable, Iterator

from harness.providers import Issuer, Json, configure
from harness.servers import NODE_PORT, TOKEN, Cluster
from harness.waiting import wait_for
from promotion import cluster_of
from sdk import Sdk
from trial import Trial


class Provider(Issuer):
    """Signs anyone in. The code is the nonce."""

    def __init__(self) -> None:
        super().__init__("sso:")
        self.entry["sign_in"] = {"client_id": "carnax"}
        provider = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
                body = json.dumps({"id_token": provider.token("ada", nonce=form.get("code"))}).encode()
                self.send_response(200)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *_: object) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def document(self, path: str) -> Json:
        url = f"http://127.0.0.1:{self.server.server_port}"
        return super().document(path) | {"authorization_endpoint": url, "token_endpoint": url}


class Surroundings:
    """Each public method prepares a call in a run of a driver, and returns its argument."""

    def __init__(self, trial: Trial, source: Cluster) -> None:
        self.cluster, self.source, self.gateway = trial.sdk.cluster, source, trial.gateway
        self.call = trial.sdk.frontend.call

    def code(self, run: str) -> str:
        return "nonce"

    def source_topic(self, run: str) -> str:
        """The mirror, its topic and its group have the name of the run."""
        call = self.source.frontends[0].call
        call("PUT", f"/v1/topics/{run}", {"partitions": 1})
        call("POST", f"/v1/topics/{run}/records", {"records": [{"value": "value"}]})
        call("POST", f"/v1/groups/{run}/offsets", {"offsets": [{"topic": run, "partition": 0, "offset": 1}]})
        return run

    def copied_mirror(self, run: str) -> str:
        wait_for("the copy", lambda: [topic for topic in self.call("GET", f"/v1/mirrors/{run}")["topics"] if topic["complete_at"]])
        return run

    def promoted_mirror(self, run: str) -> str:
        wait_for("the promotion", lambda: self.call("GET", f"/v1/mirrors/{run}")["state"] == "promoted")
        return run

    def other_cluster(self, run: str) -> str:
        return f"http://{self.source.frontends[0].http_address}"

    def registry(self, run: str) -> str:
        """Its own, through the gateway. Requests to this address are not signed."""
        return f"http://127.0.0.1:{self.gateway.server_port}/registry"

    def learner(self, run: str) -> str:
        node = self.cluster.add_server(f"node-{run}", "carnax-metadata-node")
        address = f"{node.address}:{NODE_PORT}"
        node.arguments = ["--node-listen", address, "--http-listen", node.http_address, "--dir", str(self.cluster.folder / node.name)]
        node.start()
        wait_for("the learner", lambda: len(self._nodes()) == 2)
        return address

    def second_voter(self, run: str) -> str:
        return str(wait_for("the vote", lambda: [node["node"] for node in self._nodes()[1:] if node["role"] == "voter"])[0])

    def _nodes(self) -> list[Json]:
        return list(self.cluster.nodes[0].call("GET", "/v1/cluster")["nodes"])


@contextlib.contextmanager
def surrounded(trial: Trial, runs: list[str]) -> Iterator[Surroundings]:
    """Moves the trial to a cluster of its own."""
    shared = trial.sdk
    with cluster_of(shared.cluster.programs) as cluster, cluster_of(shared.cluster.programs) as source:
        source.start(store_options=source.folder_store())
        entries = "".join(f"{name}={value}\n" for name, value in source.kafka_settings().items() if name != "log_level")
        for run in runs:
            (cluster.folder / f"{run}.properties").write_text(entries)
        cluster.frontends[0].arguments += ["--mirror-sources", str(cluster.folder)]
        configure(cluster, Provider().entry)
        cluster.start(store_options=cluster.folder_store())

        trial.sdk = Sdk(cluster, shared.driver, shared.name)
        trial.sdk.settings = shared.settings | {"CARNAX_TO_TOKEN": TOKEN, "CARNAX_FROM_CREDENTIALS": TOKEN}
        trial.gateway.frontend = trial.sdk.frontend.http_address
        yield Surroundings(trial, source)


SURROUNDED: dict[Callable[[Surroundings, str], str], list[str]] = {
    Surroundings.code: ["Admin.complete_sign_in", "Admin.renew_login", "login"],
    Surroundings.source_topic: ["Admin.check_mirror", "Admin.put_mirror", "mirror check", "mirror create"],
    Surroundings.copied_mirror: [
        *(f"Admin.{action}_mirror" for action in ["describe", "verify", "pause", "resume", "promote"]),
        *("Admin.take_mirrored_group", "Admin.return_mirrored_group"),
        *(f"mirror {action}" for action in ["status", "verify", "pause", "resume", "take", "return", "promote"]),
    ],
    Surroundings.promoted_mirror: ["Admin.delete_mirror", "mirror delete"],
    Surroundings.other_cluster: ["mirror"],
    Surroundings.registry: ["schema import"],
    Surroundings.learner: ["Admin.add_node", "cluster add"],
    Surroundings.second_voter: ["Admin.remove_node", "cluster remove"],
}
