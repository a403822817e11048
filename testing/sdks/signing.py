"""How every client signs its requests, including the command line. The credentials are made up, and only the gateway gets them."""

import contextlib
import os
import time
from collections.abc import Callable, Iterator

from gateway import Gateway, credentials
from sdk import Sdk

ODD_NAME = "a b/ü%2F+*~(!)'&=:"
TOKEN = f"carnax_admin_{'0123456789' * 4}"


@contextlib.contextmanager
def function_url(sdk: Sdk) -> Iterator[Gateway]:
    with Gateway(sdk.frontend.http_address) as gateway:
        sdk.settings |= {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_REGION": "us-east-2"}
        sdk.settings["CARNAX_ENDPOINT"] = f"http://id.lambda-url.eu-west-1.localhost:{gateway.server_port}"
        yield gateway


def refusal(sdk: Sdk, **settings: str) -> str:
    before, sdk.settings = sdk.settings, sdk.settings | settings
    result = sdk.attempt("pause", "")
    sdk.settings = before
    assert result.returncode != 0, result.stdout
    return result.stderr


def bodies_names_and_queries_are_signed(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        sdk.settings |= credentials("KEY")
        sdk.run("schedule", time.time_ns() // 1_000_000 - 1_000)
        assert sdk.call("GET")["backlog"] == 1
        sdk.run("list", "dead")
        # Only this client has queries with arbitrary text.
        if sdk.language == "typescript":
            sdk.frontend.call("POST", f"/v1/topics/{sdk.name}/records", {"records": [{"key": ODD_NAME, "value": "7"}]})
            assert sdk.run("read", ODD_NAME) == 7
        assert "queue_not_found" in sdk.attempt("pause", "", ODD_NAME).stderr
        assert any("state=dead" in signed.target for signed in gateway.signed) and "%25" in gateway.signed[-1].target, gateway.signed
        assert {signed[:3] for signed in gateway.signed} == {("KEY", "eu-west-1", "lambda")} and not gateway.unsigned


def each_attempt_has_current_credentials(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        sdk.settings["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = f"http://127.0.0.1:{gateway.server_port}/credentials"
        gateway.failures, gateway.credential_failures = 5, 1
        sdk.run("pause")
        assert gateway.signed[0].key != gateway.signed[5].key and not gateway.unsigned and not gateway.credential_failures, gateway.signed


def other_hosts_are_signed_on_request(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        sdk.settings |= credentials("KEY") | {"CARNAX_ENDPOINT": f"http://127.0.0.1:{gateway.server_port}"}
        assert "403" in refusal(sdk) and not gateway.signed
        assert "expected aws or off" in refusal(sdk, CARNAX_SIGN="yes")
        sdk.settings["CARNAX_SIGN"] = "aws"
        sdk.run("pause")
        assert {signed[:3] for signed in gateway.signed} == {("KEY", "us-east-2", "execute-api")}


def a_refusal_by_aws_is_explained(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        assert "no AWS credentials" in refusal(sdk, CARNAX_SIGN="aws") and not gateway.unsigned
        assert "not signed: no AWS credentials" in refusal(sdk)
        sdk.settings |= credentials("KEY")
        assert "not signed: signing is off" in refusal(sdk, CARNAX_SIGN="off")
        assert "not signed: the client has a token" in refusal(sdk, CARNAX_TOKEN=TOKEN)
        gateway.is_allowed = False
        assert "lambda:InvokeFunctionUrl and lambda:InvokeFunction" in refusal(sdk)
        assert (gateway.unsigned, len(gateway.signed)) == (3, 1)


def a_function_url_without_iam_needs_no_signature(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        gateway.has_iam = False
        sdk.run("pause")
        sdk.settings |= credentials("KEY")
        sdk.run("resume")
        assert not sdk.call("GET")["paused"] and gateway.unsigned and gateway.signed


def the_libraries_of_aws_are_optional(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        sdk.settings |= credentials("KEY")
        assert " is missing: install" in refusal(sdk)
        gateway.has_iam = False
        sdk.run("pause")
        assert not gateway.signed


SIGNING: list[Callable[[Sdk], None]] = [
    bodies_names_and_queries_are_signed,
    each_attempt_has_current_credentials,
    other_hosts_are_signed_on_request,
    a_refusal_by_aws_is_explained,
    a_function_url_without_iam_needs_no_signature,
]
WITHOUT_LIBRARIES: list[Callable[[Sdk], None]] = [the_libraries_of_aws_are_optional]
