"""Runs LocalStack, with function URLs that behave like those of AWS.

Its second port is an alias of one function URL, whose host many resolvers and clients do not know.
"""

import os
import re
from typing import Any

from localstack.aws import handlers
from localstack.runtime.main import main
from localstack.services.cloudwatch.models import LocalStackMetricAlarm, cloudwatch_stores
from localstack.services.lambda_ import urlrouter
from localstack.services.lambda_.invocation.models import lambda_stores
from localstack.services.plugins import SERVICE_PLUGINS
from localstack.utils.patch import patch
from rolo.request import get_raw_path

PORT, FUNCTION = os.environ["CARNAX_API_PORT"], os.environ["CARNAX_API_FUNCTION"]
ACCOUNT, REGION = "000000000000", "us-east-1"


def serve_function_url(chain: Any, context: Any, response: Any) -> None:
    """Runs before LocalStack's own handlers, which refuse the origins of browsers, answer preflight requests and decompress bodies.

    On AWS, the function does all that. Requests to LocalStack's services keep their check of the origin.
    """
    if context.request.host in (f"127.0.0.1:{PORT}", f"localhost:{PORT}"):
        function = lambda_stores[ACCOUNT][REGION].functions.get(FUNCTION)
        if not (url := function and function.function_url_configs.get("$LATEST")):
            chain.respond(503, f"the function {FUNCTION} has no URL")
            return
        url_id = url.url_id
    elif host := re.fullmatch(rf"(\w+)\.lambda-url\.{REGION}\.localhost:\d+", context.request.host):
        url_id = host[1]
    else:
        return

    router = SERVICE_PLUGINS.require("lambda").lifecycle_hook.router
    response.update_from(router.handle_lambda_url_invocation(context.request, url_id, REGION))
    chain.terminate()


def event_with_raw_path(original: Any, url_id: str, request: Any) -> Any:
    """LocalStack decodes the path, so that `%2F` would divide a name, and `%3F` would start the query."""
    return original(url_id, request) | {"rawPath": get_raw_path(request), "rawQueryString": request.query_string.decode()}


def store_tags_apart(original: Any, self: Any) -> None:
    """LocalStack keeps the tags of a new alarm among its attributes, and then fails to describe it in CBOR, which version 6 of the provider uses."""
    original(self)
    cloudwatch_stores[self.account_id][self.region].TAGS.tag_resource(self.alarm["AlarmArn"], self.alarm.pop("Tags", None) or [])


patch(LocalStackMetricAlarm.set_default_attributes)(store_tags_apart)
patch(urlrouter.event_for_lambda_url)(event_with_raw_path)
handlers.preprocess_request.append(serve_function_url)
main()
