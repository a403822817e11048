"""`carnax` signs with the profiles of `aws sso login` and `aws login`: `profiles.py PROGRAMS`.

A server on loopback has the routes of AWS's three services, and checks the signatures. The cached tokens have expired, so each service must be
called, by the HTTP client of the SDK and by that of the object store.
"""

import hashlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time
import urllib.parse

from gateway import Exchange, Gateway, credentials
from harness.waiting import DEADLINE_SECONDS

ACCOUNT = "000000000000"
SESSION = f"arn:aws:iam::{ACCOUNT}:user/operator"
PAST, FUTURE = "2020-01-01T00:00:00Z", "2099-01-01T00:00:00Z"
CONFIG = f"""
[profile sso]
region = eu-west-1
sso_session = company
sso_account_id = {ACCOUNT}
sso_role_name = operators

[sso-session company]
sso_region = us-east-1
sso_start_url = https://company.invalid/start

[profile login]
region = eu-west-1
login_session = {SESSION}
"""
COMMANDS = {"execute-api": "topic list --sign aws", "s3": "segment inspect key --s3-path-style --object-store s3://bucket"}


class Services(Exchange):
    def do_POST(self) -> None:
        assert json.loads(self.rfile.read(int(self.headers["content-length"])))["refreshToken"] == "refresh"
        token = {"/token": "renewed", "/v1/token": keys("login")}[self.path]
        self.respond(200, json.dumps({"accessToken": token, "tokenType": "Bearer", "expiresIn": 900, "refreshToken": "refresh"}).encode())

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if path != "/federation/credentials":
            return self.serve()
        assert dict(urllib.parse.parse_qsl(query)) == {"account_id": ACCOUNT, "role_name": "operators"}
        assert self.headers["x-amz-sso_bearer_token"] == "renewed"
        self.respond(200, json.dumps({"roleCredentials": {**keys("sso"), "expiration": int(time.time() + 3600) * 1000}}).encode())


def keys(key: str) -> dict[str, str]:
    return dict(zip(["accessKeyId", "secretAccessKey", "sessionToken"], credentials(key).values(), strict=True))


def write_profiles(home: pathlib.Path) -> None:
    client = {"clientId": "client", "refreshToken": "refresh"}
    sso = {"accessToken": "expired", "expiresAt": PAST, "clientSecret": "secret", "registrationExpiresAt": FUTURE, "region": "us-east-1"}
    key = subprocess.check_output(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"], text=True)
    login = {"accessToken": {**keys("expired"), "accountId": ACCOUNT, "expiresAt": PAST}, "dpopKey": key}
    files = {
        "config": CONFIG,
        f"sso/cache/{hashlib.sha1(b'company').hexdigest()}.json": json.dumps({**client, **sso}),
        f"login/cache/{hashlib.sha256(SESSION.encode()).hexdigest()}.json": json.dumps({**client, **login}),
    }
    for name, text in files.items():
        (home / ".aws" / name).parent.mkdir(parents=True, exist_ok=True)
        (home / ".aws" / name).write_text(text)


def check(carnax: pathlib.Path, profile: str, service: str) -> None:
    with Gateway("") as gateway, tempfile.TemporaryDirectory() as home:
        # It refuses each request after it has verified the signature, so it needs no frontend.
        gateway.RequestHandlerClass, gateway.is_allowed = Services, False
        write_profiles(pathlib.Path(home))
        endpoints = ["CARNAX_ENDPOINT", *(f"AWS_ENDPOINT_URL_{name}" for name in ("S3", "SIGNIN", "SSO", "SSO_OIDC"))]
        environment = dict.fromkeys(endpoints, f"http://127.0.0.1:{gateway.server_port}")
        environment |= {"HOME": home, "AWS_PROFILE": profile, "AWS_EC2_METADATA_DISABLED": "true"}

        result = subprocess.run([carnax, *COMMANDS[service].split()], env=environment, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        assert {signed[:3] for signed in gateway.signed} == {(profile, "eu-west-1", service)}, (gateway.signed, result.stderr)
        print(f"the profile {profile} signs for {service}")


if __name__ == "__main__":
    for profile in ("sso", "login"):
        for service in COMMANDS:
            check(pathlib.Path(sys.argv[1]) / "carnax", profile, service)
