"""What a login yields: the explanation of a token, groups with the names of another provider, and the schemas that it may read."""

import json
import os
import pathlib
import subprocess
from typing import Any

from callers import Caller, with_jwt, with_token
from harness import terminal
from harness.network import Loopback
from harness.page import block
from harness.providers import Issuer, Json, Key, configure
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for


class Claims:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.frontend = cluster, cluster.frontends[0]
        self.issuer, self.other, self.down = Issuer(), Issuer("k8s:"), Issuer("down:")
        self.issuer.entry |= {"audience": ["carnax", "hidden-audience"], "required_claims": {"tenant": "hidden-tenant"}}
        self.other.entry |= {"issuer": "urn:other", "discovery_url": f"{self.other.url}/discovery"}
        self.down.is_down = True
        configure(cluster, self.issuer.entry, self.other.entry, self.down.entry)
        self.frontend.settings["CARNAX_LOG"] = "debug"
        cluster.start(store_options=cluster.folder_store())
        self.explained: list[str] = []

    def token(self, user: str, **claims: Any) -> str:
        return self.issuer.token(user, **{"tenant": "hidden-tenant", **claims})

    def status(self, caller: Caller, path: str) -> int:
        return caller.http(self.frontend, "GET", path)[0]

    def command(self, token: str, *arguments: str, login: str = TOKEN) -> subprocess.CompletedProcess[str]:
        self.explained.append(token)
        variables = {"CARNAX_ENDPOINT": f"http://{self.frontend.http_address}", "CARNAX_TOKEN": login}
        command = [str(self.cluster.programs / "carnax"), "token", "explain", *arguments]
        result = subprocess.run(command, input=f"{token}\n", env=variables, capture_output=True, text=True, timeout=60)
        assert token not in result.stdout + result.stderr
        return result

    def refusals(self) -> None:
        """The administrator gets the message of the client, and details that the client does not get."""
        for token, refusal, details in [
            (self.token("a", tenant="stranger"), "lacks a required claim", 'claim tenant is "stranger", expected hidden-tenant'),
            (self.token("a", aud="other"), "wrong audience", "hidden-audience"),
            (self.token("a", aud=None), "wrong audience", "audience_claim"),
            (self.token("a", iss="urn:stranger"), "not trusted", "urn:other"),
            (self.token("a", key=Key("EdDSA"), tenant="stranger"), "not signed", self.issuer.keys[0].id),
            (self.down.token("a"), "provider unavailable", f"503 Service Unavailable from {self.down.url}"),
            (self.token("a", seconds=-3_600), "has expired", "exp: "),
            (f"carnax_ops_{'0' * 64}", "unknown or revoked", "another secret"),
            (f"carnax_other_{'0' * 64}", "unknown or revoked", "no token with the id other"),
        ]:
            result = self.command(token)
            assert result.returncode == 1 and refusal in result.stdout and details in result.stdout, result
            status, body = with_jwt("", token).http(self.frontend, "GET", "/v1/whoami")
            assert status in (401, 503) and refusal in body and details not in body and "hidden" not in body, body
        assert "opaque" in self.command("ya29.not-a-jwt").stdout

    def acceptances(self) -> None:
        file, token = self.cluster.folder / "token.jwt", self.token("explained", groups=["x", "k8s:admins"])
        result = self.command(token)
        expected = ["User:explained", "Group:x", "only denies  Group:k8s:admins"]
        assert result.returncode == 0 and all(text in result.stdout for text in expected), result
        file.write_text(token)
        variables = {"PATH": f"{self.cluster.programs}:{os.environ['PATH']}", "CARNAX_ENDPOINT": f"http://{self.frontend.http_address}"}
        code = block("security/identity.md#Why a token is refused")
        assert terminal.run_block(code, self.cluster.folder, variables | {"CARNAX_TOKEN": TOKEN}) == result.stdout

        created = self.frontend.call("POST", "/v1/tokens", {"grants": [{"operations": ["describe"], "cluster": True}]})["token"]
        file.write_text(f"Bearer {created}\n")
        identity = json.loads(self.command("ignored input", "--file", str(file), "--output", "json").stdout)["identity"]
        assert identity["principal"] == with_token(created).principal, identity
        (listed,) = (known for known in self.frontend.call("GET", "/v1/tokens")["tokens"] if f"User:{known['id']}" == identity["principal"])
        assert not listed.get("last_used") and "explained" not in self.cluster.carnax("user", "list"), "an explanation is no login"
        denied = self.command(token, login=created)
        assert denied.returncode == 1 and not denied.stdout and "admin" in denied.stderr, denied
        assert Caller("").http(self.frontend, "POST", "/v1/login/explain", {"token": token})[0] == 401
        for wrong in [token, {token: ""}, {"token": [token]}]:
            status, body = with_token(TOKEN).http(self.frontend, "POST", "/v1/login/explain", wrong)
            assert 400 <= status < 500 and "eyJ" not in body, body
        self.explained.append(created)

    def foreign_groups(self) -> None:
        """The group `k8s:admins` of one provider is not the group `admins` of the provider `k8s:`."""
        for topic in ["granted", "denied", "own"]:
            self.cluster.carnax("topic", "create", topic, "--partitions", "1")
        self.cluster.carnax("acl", "add", "Group:k8s:admins", "describe:topic/granted")
        self.cluster.carnax("acl", "add", "Group:k8s:admins", "describe:topic/denied", "--deny")
        self.cluster.carnax("acl", "add", "Group:x", "describe:topic/denied", "describe:topic/own")
        for token, expected in [
            (self.token("a", groups=["x", "k8s:admins", "", "line\nbreak", "x" * 2_000]), [403, 403, 200]),
            (self.token("a", groups=["x"]), [403, 200, 200]),
            (self.other.token("a", iss="urn:other", groups=["admins"]), [200, 403, 403]),
        ]:
            actual = [self.status(with_jwt("", token), f"/v1/topics/{topic}") for topic in ["granted", "denied", "own"]]
            assert actual == expected, (actual, expected)

    def schemas(self) -> None:
        def register(subject: str, name: str) -> Json:
            schema = json.dumps({"type": "record", "name": name, "fields": []})
            registered: Json = self.frontend.call("POST", f"/registry/subjects/{subject}/versions", {"schema": schema})
            return registered

        def readable(caller: Caller) -> list[str]:
            names = []
            for name, schema in schemas.items():
                paths = [f"/registry/schemas/ids/{schema['id']}", f"/schemas/ids/{schema['id']}/schema", f"/registry/schemas/guids/{schema['guid']}"]
                responses = [caller.http(self.frontend, "GET", path) for path in paths]
                is_read = all(status == 200 and name in body for status, body in responses)
                assert is_read or all(status == 403 and "-value" not in body for status, body in responses), responses
                names += [name] * is_read
            return names

        subjects = {"Notice": "public-value", "Order": "orders-value", "Event": "shop.Event"}
        schemas = {name: register(subject, name) for name, subject in subjects.items()}
        # Records outlive the versions of their schemas.
        self.frontend.call("DELETE", "/registry/subjects/orders-value")
        assert readable(with_jwt("", self.token("stranger"))) == []
        for principal, *acl in [
            ("User:*", "read:topic/public"),
            ("User:writer", "write:topic/orders"),
            ("Group:readers", "read:topic/dead-letters"),
            ("User:denied", "read:topic/orders", "--deny"),
            ("User:blocked", "read:topic/*", "--deny"),
        ]:
            self.cluster.carnax("acl", "add", principal, *acl)
        reader = self.frontend.call("POST", "/v1/tokens", {"grants": [{"operations": ["read"], "topics": {"name": "events"}}]})["token"]
        for caller, expected in [
            (with_jwt("stranger", self.token("stranger")), ["Notice"]),
            (with_jwt("writer", self.token("writer")), ["Notice", "Order"]),
            (with_jwt("reader", self.token("reader", groups=["readers"])), list(schemas)),
            (with_jwt("denied", self.token("denied", groups=["readers"])), ["Notice", "Event"]),
            # A deny of `read` leaves the `describe` that the ACL of `User:*` implies.
            (with_jwt("blocked", self.token("blocked", groups=["readers"])), ["Notice"]),
            (with_token(reader), list(schemas)),
            (with_token(TOKEN), list(schemas)),
        ]:
            assert readable(caller) == expected, (caller.principal, readable(caller))

    def secrecy(self) -> None:
        """The last refusal of a schema is recorded after all explanations."""
        audit = wait_for("audit records", lambda: "User:blocked may not" in (text := self.cluster.carnax("audit", "--output", "json")) and text)
        logs = "".join(server.log.read_text() for server in self.cluster.servers)
        assert "lacks a required claim: subject a" in str(audit)
        assert not [token for token in self.explained if token[-40:] in f"{audit}{logs}"]


def run(programs: pathlib.Path, short: bool) -> None:
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=1) as cluster:
        claims = Claims(cluster)
        claims.refusals()
        claims.acceptances()
        claims.foreign_groups()
        claims.schemas()
        claims.secrecy()
