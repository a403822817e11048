"""Holds the three SDKs and the command line to the table in docs/log/client-behavior.md, through a gateway with seeded faults."""

import argparse
import concurrent.futures
import itertools
import pathlib
import re
import signal
import time
import traceback
from collections.abc import Callable

import calls
import handlers
import nginx
import promotion
import situations
from faulty_gateway import FaultyGateway
from sdk import Sdk, drivers
from trial import Trial

HERE = pathlib.Path(__file__).resolve().parent
PAGE = HERE / "../../docs/log/client-behavior.md"
Scenario = Callable[[Trial], None]
SDKS = ["rust", "typescript", "python"]
ALL = [*SDKS, "cli"]
# Only these have functions for the token, and handlers that cannot be interrupted.
SCRIPTS = ["typescript", "python"]
# For each row of the table, its scenarios and their clients.
ROWS: dict[str, dict[Scenario, list[str]]] = {
    "error page": {
        calls.every_call_has_its_usual_result: ALL,
        situations.workers_and_followers_outlast_each_page: ALL,
        situations.workers_and_followers_outlast_json_without_request_ids: ALL,
    },
    "lost response": {situations.workers_and_followers_outlast_random_faults: ALL, situations.workers_and_followers_outlast_garbage: ALL},
    "outage": {
        situations.followers_outlast_an_outage: ALL,
        situations.a_read_up_to_the_end_fails_in_an_outage: ["typescript", "cli"],
        situations.an_outage_loses_no_outcome: SDKS,
        situations.a_worker_that_stops_in_an_outage_sends_its_outcome: SDKS,
    },
    "promotion": {promotion.workers_and_followers_move_to_the_standby: ALL},
    "slow response": {situations.a_trickling_response_ends_at_the_timeout: ALL},
    "Retry-After": {situations.a_retry_waits_as_long_as_the_gateway_asks: ALL, situations.a_worker_waits_as_long_as_the_gateway_asks: ALL},
    "proxy timeout": {situations.idle_followers_outlast_the_timeout_of_a_proxy: ALL, nginx.the_settings_of_the_manual_work: ALL},
    "closed connection": {calls.a_closed_connection_is_replaced: SDKS},
    "limit": {handlers.outcomes_fit_into_small_limits: SDKS},
    "failing token function": {situations.a_function_for_the_token_may_fail: SCRIPTS},
    "final refusal": {situations.a_refusal_by_carnax_ends_everything: ALL},
    "undeliverable job": {situations.a_worker_outlasts_jobs_that_cannot_be_delivered: SDKS},
    "wrong address": {situations.a_wrong_address_ends_everything: ALL},
    "untrusted certificate": {situations.a_certificate_must_be_trusted: ALL, situations.workers_and_followers_outlast_a_wrong_certificate: ALL},
    "moved key": {
        handlers.a_key_that_has_moved_is_not_empty: SDKS,
        handlers.a_key_that_has_moved_is_found_behind_other_records: SDKS,
        handlers.a_key_in_a_chosen_partition_is_not_empty: SDKS,
    },
    "handler that does not end": {
        handlers.a_cancelled_handler_holds_up_its_key: SDKS,
        handlers.a_handler_beyond_its_time_limit_holds_up_its_key: SCRIPTS,
    },
    "Ctrl-C": {handlers.ctrl_c_gives_jobs_back: SDKS},
}
ONLY_LONG = [promotion.workers_and_followers_move_to_the_standby, nginx.the_settings_of_the_manual_work]
SMALL_LIMITS = ["queue.unfinished.max=50", "queue.commands.per.second=100"]
# Most scenarios only wait.
CONCURRENT_SCENARIOS = 20


def passes(scenario: Scenario, sdk: Sdk, seed: int, is_long: bool) -> bool:
    started = time.monotonic()
    with FaultyGateway(sdk.frontend.http_address) as gateway:
        try:
            scenario(Trial(sdk, gateway, seed, is_long))
            print(f"passed {sdk.name} ({time.monotonic() - started:.0f} s)", flush=True)
            return True
        except Exception:
            print(f"FAILED {sdk.name} with --seed {seed}\n{traceback.format_exc()}", flush=True)
            return False
        finally:
            for worker in sdk.workers:
                worker.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("servers", type=pathlib.Path, help="the folder of their programs")
    parser.add_argument("rust_driver")
    parser.add_argument("--typescript", type=pathlib.Path, default=HERE / "../../sdk/typescript/dist", help="the folder of its build")
    parser.add_argument("--only", action="append", choices=ALL, help="a client (default: all)")
    parser.add_argument("--scenarios", default="", help="a regular expression for their names")
    parser.add_argument("--seed", type=int, default=1, help="of the faults, and of the choice between a token and signatures")
    parser.add_argument("--long", action="store_true", help="keep the default timeouts; add long outages, a promotion, nginx, mirrors and logins")
    options = parser.parse_args()
    documented = re.findall(r"^\| \*\*(.+?)\*\*", PAGE.read_text(), re.MULTILINE)
    assert documented == list(ROWS), f"the manual has the rows {documented}"
    # A shell can start this program with Ctrl-C ignored, which the workers would inherit.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    programs = options.servers.resolve()
    commands = drivers(programs, options.rust_driver, options.typescript)
    with promotion.cluster_of(programs) as cluster, concurrent.futures.ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
        cluster.start(store_options=cluster.folder_store())
        cluster.carnax("cluster", "settings", *SMALL_LIMITS)
        runs = [
            pool.submit(passes, scenario, Sdk(cluster, commands[language], f"{language}.{scenario.__name__}"), options.seed, options.long)
            for scenario, languages in itertools.chain.from_iterable(row.items() for row in ROWS.values())
            for language in languages
            if language in (options.only or ALL) and re.search(options.scenarios, scenario.__name__) and (options.long or scenario not in ONLY_LONG)
        ]
        results = [run.result() for run in runs]
        assert results, "no scenario is selected"
        assert all(results), f"{results.count(True)} of {len(results)} scenarios have passed"


if __name__ == "__main__":
    main()
