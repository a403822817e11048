"""Runs LocalStack. Its second port is an alias of one function URL, whose host many resolvers and clients do not know."""

import os
from typing import Any

from localstack.aws import handlers
from localstack.runtime.main import main
from localstack.services.lambda_.invocation.models import lambda_stores

PORT, FUNCTION = os.environ["CARNAX_API_PORT"], os.environ["CARNAX_API_FUNCTION"]
ACCOUNT, REGION = "000000000000", "us-east-1"


def route_to_function(chain: Any, context: Any, response: Any) -> None:
    """LocalStack selects a function by the host of the request."""
    if context.request.host not in (f"127.0.0.1:{PORT}", f"localhost:{PORT}"):
        return
    function = lambda_stores[ACCOUNT][REGION].functions.get(FUNCTION)
    if url := function and function.function_url_configs.get("$LATEST"):
        context.request.host = f"{url.url_id}.lambda-url.{REGION}.localhost:{PORT}"
    else:
        chain.respond(503, f"the function {FUNCTION} has no URL")


handlers.preprocess_request.append(route_to_function)
main()
