"""Runs the script that starts LocalStack, and tells functions who has signed a request, as AWS does. Signatures are not verified."""

import functools
import os
import re
import runpy
import sys
from typing import Any

from localstack.services.lambda_ import urlrouter

ACCOUNT = "000000000000"
anonymous_event = urlrouter.event_for_lambda_url


@functools.wraps(anonymous_event)
def event_with_caller(url_id: str, request: Any) -> Any:
    from moto.sts.models import sts_backends

    event = anonymous_event(url_id, request)
    if key := re.search(r"Credential=(\w+)/", request.headers.get("Authorization", "")):
        backends: Any = sts_backends
        role = backends[ACCOUNT]["aws"].get_assumed_role_from_access_key(key[1])
        event["requestContext"]["authorizer"] = {"iam": {"userArn": role.arn if role else f"arn:aws:iam::{ACCOUNT}:root"}}
    return event


urlrouter.event_for_lambda_url = event_with_caller
sys.path[0] = os.path.dirname(sys.argv[1])
runpy.run_path(sys.argv[1], run_name="__main__")
