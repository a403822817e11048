"""`carnax mirror check` logs in with each mechanism, and names the cause of each mistake without showing a secret."""

import base64
import http.server
import json
import pathlib
import secrets
import socket
import threading
import time

from confluent_kafka.admin import AdminClient
from confluent_kafka.admin._acl import AclBinding, AclOperation, AclPermissionType
from confluent_kafka.admin._resource import ResourcePatternType, ResourceType
from confluent_kafka.cimpl import NewTopic

import clusters
from harness import providers
from harness.servers import Cluster

WRONG = "wrong-secret"


class Provider(http.server.BaseHTTPRequestHandler):
    """A token endpoint for the client `mirror`."""

    token = ""

    def do_POST(self) -> None:
        form = self.rfile.read(int(self.headers["content-length"]))
        login = "Basic " + base64.b64encode(f"mirror:{clusters.PASSWORD}".encode()).decode()
        is_right = self.headers["authorization"] == login and form == b"grant_type=client_credentials&scope=a+b"
        self.send_response_only(200 if is_right else 401)
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": self.token, "expires_in": 600}).encode())


def run(programs: pathlib.Path, source: clusters.Source, _short: bool) -> None:
    admin = AdminClient(source.settings)
    admin.create_topics([NewTopic("logins", 2)])["logins"].result()
    with clusters.destination(programs, {}) as new:
        mistakes(new, source.settings)
        if source.cluster is None:
            apache_kafka(new, source)
        else:
            with clusters.prepared(programs, 1, has_tokens=True) as secure:
                authority, issuer = secure.require_tls(), providers.Issuer("sso:")
                providers.configure(secure, issuer.entry)
                secure.start(store_options=secure.folder_store())
                settings = secure.kafka_settings() | {"security.protocol": "SASL_SSL", "ssl.ca.location": str(authority), "sasl.username": "ops"}
                admin = AdminClient(settings)
                admin.create_topics([NewTopic("logins", 2)])["logins"].result()
                allow(admin, "User:sso:mirror", AclOperation.ALL)
                mechanisms(new, settings, issuer.token("mirror"))
                registries(new, secure, settings)
        new.carnax("topic", "create", "logins")
        check(new, source.settings, "exists")


def check(new: Cluster, settings: clusters.Settings, failure: str | None = None, *options: str) -> str:
    name = f"source-{secrets.token_hex(4)}"
    clusters.describe(new, name, {key: value for key, value in settings.items() if value is not None})
    code, output = clusters.attempt(new, "mirror", "check", name, "--topics", "logins", *options)
    assert code == (1 if failure else 0) and (failure or "2 partitions") in output, (failure, code, output)
    for secret in [WRONG, clusters.PASSWORD, settings.get("sasl.password") or WRONG]:
        assert secret not in output + new.frontends[0].log.read_text(), output
    return output


def mistakes(new: Cluster, settings: clusters.Settings) -> None:
    frontend = new.frontends[0]
    check(new, settings)
    check(new, settings, "no topic", "--exclude", "log*")
    check(new, settings | {"security.protocol": None}, "has no effect")
    check(new, settings | {"sasl.jaas.config": WRONG}, "expected one `MODULE required")
    check(new, settings | {"sasl.mechanism": "GSSAPI"}, "sasl.mechanism is not supported")
    check(new, settings | {"security.protocol": "SASL_SSL"}, "TLS handshake")
    check(new, settings | {"bootstrap.servers": frontend.http_address}, "the port is for HTTP")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        check(new, settings | {"bootstrap.servers": address}, "failed to connect")
        check(new, settings | {"bootstrap.servers": f"{address}, {settings['bootstrap.servers']}"})
        check(new, settings | {"schema.registry.url": f"http://{address}"}, "failed to connect")
        closed.listen()
        check(new, {"bootstrap.servers": address, "socket.timeout.ms": 1_000}, "timed out")


def mechanisms(new: Cluster, settings: clusters.Settings, token: str) -> None:
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]:
        check(new, settings | {"sasl.mechanism": mechanism})
        check(new, settings | {"sasl.mechanism": mechanism, "sasl.password": WRONG}, "login failed")
    check(new, settings | {"ssl.ca.location": None}, "UnknownIssuer")
    check(new, settings | {"ssl.ca.location": None, "security.protocol": "SASL_PLAINTEXT"}, "security.protocol")
    with http.server.HTTPServer(("127.0.0.1", 0), Provider) as provider:
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        client = {
            "token.endpoint.url": f"http://127.0.0.1:{provider.server_port}/token",
            "client.id": "mirror",
            "client.secret": clusters.PASSWORD,
            "scope": "a b",
        }
        bearer = settings | {"sasl.mechanism": "OAUTHBEARER", "sasl.username": None, "sasl.password": None}
        bearer |= {f"sasl.oauthbearer.{name}": value for name, value in client.items()}
        for Provider.token, failure in [(token, None), (WRONG, "login failed")]:
            check(new, bearer, failure)
        check(new, bearer | {"sasl.oauthbearer.client.secret": WRONG}, "status 401")
        provider.shutdown()


def registries(new: Cluster, old: Cluster, settings: clusters.Settings) -> None:
    """An id may exist in both, if it has the same schema."""
    registry = {"url": f"https://{old.frontends[0].http_address}/registry", "ssl.ca.location": settings["ssl.ca.location"]}
    registry["basic.auth.user.info"] = f"token:{settings['sasl.password']}"
    for subject, kinds, failure in [("same", ["int", "int"], None), ("other", ["long", "string"], "another schema")]:
        for cluster, kind in zip([old, new], kinds, strict=True):
            cluster.frontends[0].call("POST", f"/registry/subjects/{subject}/versions", {"schema": json.dumps(kind)})
        check(new, settings | {f"schema.registry.{name}": value for name, value in registry.items()}, failure)


def apache_kafka(new: Cluster, source: clusters.Source) -> None:
    def port(protocol: str) -> clusters.Settings:
        address = f"{source.settings['bootstrap.servers'].partition(':')[0]}:{clusters.PORTS[protocol]}"
        return {"bootstrap.servers": address, "security.protocol": protocol, "ssl.ca.location": source.folder / "ca.pem"}

    parts = [{"alg": "none"}, {"sub": "admin", "exp": time.time() + 600}]
    unsigned = "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)
    mechanisms(new, source.settings | port("SASL_SSL"), unsigned)
    check(new, port("SSL") | {f"ssl.{part}.location": source.folder / "client.pem" for part in ["certificate", "key"]})
    check(new, port("SSL"), "credentials")
    admin, reader = AdminClient(source.settings), source.settings | {"sasl.username": "reader"}
    for operation, failure in [(AclOperation.DESCRIBE, "Read"), (AclOperation.READ, "DescribeConfigs"), (AclOperation.DESCRIBE_CONFIGS, None)]:
        allow(admin, "User:reader", operation)
        check(new, reader, failure)
    check(new, reader, "Write", "--forward")


def allow(admin: AdminClient, principal: str, operation: AclOperation) -> None:
    acl = AclBinding(ResourceType.TOPIC, "logins", ResourcePatternType.LITERAL, principal, "*", operation, AclPermissionType.ALLOW)
    admin.create_acls([acl])[acl].result()
    # Brokers apply an ACL a moment later.
    time.sleep(1)
