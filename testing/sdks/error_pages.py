"""What every SDK does with responses that are not from Carnax."""

import time
from collections.abc import Callable

from gateway import Gateway, Page, credentials
from harness.waiting import wait_for
from sdk import Sdk
from signing import function_url

PAGES = [
    *(Page(status) for status in [500, 404, 408, 520, 401, 403, 302, 200]),
    Page(200, b'{"message":"under maintenance"}', "application/json"),
    Page(400, b'{"error_code":1015,"message":"blocked"}', "application/json"),
]


def use_gateway(sdk: Sdk, gateway: Gateway) -> None:
    gateway.has_iam = False
    sdk.settings["CARNAX_ENDPOINT"] = f"http://127.0.0.1:{gateway.server_port}"


def a_worker_outlasts_error_pages_but_not_its_queue(sdk: Sdk) -> None:
    with Gateway(sdk.frontend.http_address) as gateway:
        use_gateway(sdk, gateway)
        gateway.pages[f"/queues/{sdk.name}"].append(Page(500))
        worker = sdk.start_worker()
        # The worker postpones each job with a settlement, and then receives again.
        for count, page in enumerate(PAGES, 1):
            gateway.pages["/receive"].append(page)
            gateway.pages["/settle"].append(page._replace(is_forwarded=True))
            sdk.add("postpone", delay_ms=3_600_000)
            sdk.wait_for(waiting=count)
            wait_for(f"two responses with {page}", lambda: worker.running() and not any(gateway.pages.values()))
        sdk.add("succeed")
        sdk.wait_for(acknowledged=1)

        sdk.call("DELETE")
        wait_for("the error of the worker", lambda: "queue_not_found" in worker.log.read_text())


def an_append_behind_error_pages_is_stored_once(sdk: Sdk) -> None:
    with Gateway(sdk.frontend.http_address) as gateway:
        use_gateway(sdk, gateway)
        pages = gateway.pages["/append"] = gateway.pages["/records"] = [Page(status, is_forwarded=True) for status in [500, 408, 520]]
        sdk.run("schedule", time.time_ns() // 1_000_000 - 1_000)
        assert not pages and sdk.call("GET")["backlog"] == 1


def a_wrong_address_ends_a_worker_at_the_first_response(sdk: Sdk) -> None:
    with Gateway(sdk.frontend.http_address) as gateway:
        use_gateway(sdk, gateway)
        for status in [404, 200]:
            gateway.pages[""].append(Page(status))
            error = sdk.attempt("work", "").stderr
            assert all(part in error for part in [sdk.settings["CARNAX_ENDPOINT"], f"status {status}", "check the endpoint"]), error


def a_worker_outlasts_a_refusal_by_aws(sdk: Sdk) -> None:
    with function_url(sdk) as gateway:
        sdk.settings |= credentials("KEY")
        gateway.pages["/receive"].append(Page(403, b'{"message":"The security token is expired"}', "application/json"))
        sdk.add("succeed")
        sdk.start_worker()
        sdk.wait_for(acknowledged=1)


ERROR_PAGES: list[Callable[[Sdk], None]] = [
    a_worker_outlasts_error_pages_but_not_its_queue,
    an_append_behind_error_pages_is_stored_once,
    a_wrong_address_ends_a_worker_at_the_first_response,
    a_worker_outlasts_a_refusal_by_aws,
]
