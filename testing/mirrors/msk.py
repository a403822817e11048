"""The login of Amazon MSK. botocore computes each signature again, and a local server plays STS."""

import datetime
import http.server
import json
import threading
import urllib.parse
from typing import Any

from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import clusters
from gateway import Gateway
from harness.servers import Cluster
from logins import check

REGION, ROLE = "eu-west-3", "arn:aws:iam::123456789012:role/mirror"
PROCESS, PROFILE = Credentials("PROCESS", f"1{clusters.PASSWORD}"), Credentials("PROFILE", f"2{clusters.PASSWORD}")
ASSUMED = Credentials("ASSUMED", f"3{clusters.PASSWORD}", "a/session+token==")
PACKAGE = "software.amazon.msk.auth.iam"


class Sts(http.server.BaseHTTPRequestHandler):
    """Lets the user of the profile assume the role."""

    def do_POST(self) -> None:
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        is_allowed = "Credential=PROFILE/" in self.headers["authorization"] and (form["RoleArn"], form.get("ExternalId")) == (ROLE, "outside")
        expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
        fields = {
            "AccessKeyId": ASSUMED.access_key,
            "SecretAccessKey": ASSUMED.secret_key,
            "SessionToken": ASSUMED.token,
            "Expiration": f"{expiry:%FT%TZ}",
        }
        body = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
        body = f"<AssumeRoleResponse><AssumeRoleResult><Credentials>{body}</Credentials></AssumeRoleResult></AssumeRoleResponse>"
        self.send_response_only(200 if is_allowed else 403)
        self.end_headers()
        self.wfile.write((body if is_allowed else "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>").encode())


def prepare(new: Cluster, sts: http.server.HTTPServer) -> None:
    """Before the start. The proxy keeps every request to AWS on this machine."""
    threading.Thread(target=sts.serve_forever, daemon=True).start()
    url, file = f"http://127.0.0.1:{sts.server_port}", new.folder / "aws-credentials"
    file.write_text(f"[kafka]\naws_access_key_id={PROFILE.access_key}\naws_secret_access_key={PROFILE.secret_key}\n")
    new.settings |= {"AWS_ACCESS_KEY_ID": PROCESS.access_key, "AWS_SECRET_ACCESS_KEY": PROCESS.secret_key, "AWS_REGION": REGION}
    new.settings |= {"AWS_SHARED_CREDENTIALS_FILE": str(file), "AWS_CONFIG_FILE": f"{file}-none", "AWS_ENDPOINT_URL": url, "HTTPS_PROXY": url}


def is_signed(message: bytes, credentials: Any) -> bool:
    fields = json.loads(message)
    signed_at = datetime.datetime.strptime(fields["x-amz-date"], "%Y%m%dT%H%M%S%z")
    request = AWSRequest("GET", "https://127.0.0.1/", params={"Action": "kafka-cluster:Connect"})
    # The steps of `add_auth`, which would use the current time.
    request.context["timestamp"] = fields["x-amz-date"]
    signer = SigV4QueryAuth(credentials, "kafka-cluster", REGION, expires=900)
    signer._modify_request_before_signing(request)
    signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
    expected = {name.lower(): value for name, value in urllib.parse.parse_qsl(urllib.parse.urlsplit(request.url).query)}
    expected |= {"version": "2020_10_22", "host": "127.0.0.1", "user-agent": "carnax", "x-amz-signature": signature}
    return bool(fields == expected) and abs(datetime.datetime.now(datetime.UTC) - signed_at) < datetime.timedelta(minutes=15)


def run(new: Cluster, gateway: Gateway) -> None:
    def settings(options: str = "") -> clusters.Settings:
        return start | {
            "sasl.jaas.config": f"{PACKAGE}.IAMLoginModule required {options};",
            "sasl.client.callback.handler.class": f"{PACKAGE}.IAMClientCallbackHandler",
        }

    def expect(credentials: Any) -> None:
        gateway.accepts = lambda message: is_signed(message, credentials)

    gateway.mechanism = "AWS_MSK_IAM"
    start = {"bootstrap.servers": gateway.address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "AWS_MSK_IAM"}
    expect(PROCESS)
    check(new, start)
    check(new, settings())
    bearer = {"sasl.mechanism": "OAUTHBEARER", "sasl.login.callback.handler.class": f"{PACKAGE}.IAMOAuthBearerLoginCallbackHandler"}
    check(new, start | bearer | {"sasl.jaas.config": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"})
    expect(Credentials(PROCESS.access_key, "another secret"))
    check(new, settings(), "Access denied")
    expect(PROFILE)
    check(new, settings('awsProfileName="kafka"'))
    check(new, settings('awsProfileName="missing"'), "no AWS credentials")
    expect(ASSUMED)
    check(new, settings(f'awsProfileName="kafka" awsRoleArn="{ROLE}" awsRoleExternalId="outside" awsStsRegion="us-west-2"'))
    check(new, settings(f'awsRoleArn="{ROLE}"'), "AccessDenied")
    gateway.mechanism, gateway.accepts = "PLAIN", lambda _: True
