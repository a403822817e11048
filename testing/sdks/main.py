"""Runs a list of scenarios with the Rust, TypeScript and Python SDKs, side by side on one cluster. run.sh calls it."""

import argparse
import concurrent.futures
import contextlib
import pathlib
import time
import traceback
from collections.abc import Callable, Sequence

import examples
import invocations
import proxies
import scenarios
import signed_curl
import signing
from harness.servers import on_folder
from sdk import Sdk, drivers

HERE = pathlib.Path(__file__).resolve().parent
LISTS: dict[str, Sequence[Callable[[Sdk], None]]] = {
    "short": scenarios.SHORT,
    "long": scenarios.LONG,
    "lambda": [examples.the_example_stores_a_result_for_each_job, *invocations.INVOCATIONS, *signing.SIGNING],
    "gateways": [*proxies.PROXIES, signed_curl.the_tutorial_signs_with_curl],
    "without-aws": signing.WITHOUT_LIBRARIES,
}
CONCURRENT_SCENARIOS = 9


def clients_of(scenario: Callable[[Sdk], None]) -> list[str]:
    if scenario is signed_curl.the_tutorial_signs_with_curl:
        return ["cli"]
    if scenario in proxies.PROXIES:
        return ["rust", "python", "cli"]
    return ["rust", "typescript", "python", *(["cli"] if scenario in signing.SIGNING else [])]


def passes(scenario: Callable[[Sdk], None], sdk: Sdk) -> bool:
    started = time.monotonic()
    try:
        scenario(sdk)
        print(f"passed {sdk.name} ({time.monotonic() - started:.0f} s)", flush=True)
        return True
    except Exception:
        print(f"FAILED {sdk.name}\n{traceback.format_exc()}", flush=True)
        with contextlib.suppress(OSError):
            print(sdk.call("GET"), flush=True)
        return False
    finally:
        for worker in sdk.workers:
            worker.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("list", choices=LISTS)
    parser.add_argument("servers", type=pathlib.Path, help="the folder of their programs")
    parser.add_argument("rust_driver")
    parser.add_argument("--typescript", type=pathlib.Path, default=HERE / "../../sdk/typescript/dist", help="the folder of its build")
    parser.add_argument("--only", action="append", choices=["rust", "typescript", "python", "cli"], help="a client (default: all)")
    options = parser.parse_args()
    commands = drivers(options.servers.resolve(), options.rust_driver, options.typescript)
    with on_folder(options.servers.resolve(), 1) as cluster, concurrent.futures.ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
        runs = [
            pool.submit(passes, scenario, Sdk(cluster, driver, f"{language}.{scenario.__name__}"))
            for scenario in LISTS[options.list]
            for language, driver in commands.items()
            if language in (options.only or commands) and language in clients_of(scenario)
        ]
        assert runs, "no scenario is selected"
        assert all(run.result() for run in runs), "a scenario has failed"


if __name__ == "__main__":
    main()
