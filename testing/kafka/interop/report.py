"""Runs checks side by side, and counts their results."""

import concurrent.futures
import time
from collections.abc import Callable, Iterable

from clients import Client


class Report:
    def __init__(self) -> None:
        self.passed = self.failed = self.skipped = 0

    def for_each(self, title: str, clients: Iterable[Client], check: Callable[[Client], object], at_once: int = 6) -> list[Client]:
        """Runs a check for each client, and returns those that passed."""
        started, passed = time.monotonic(), []
        with concurrent.futures.ThreadPoolExecutor(at_once) as threads:
            results = [(client, threads.submit(check, client)) for client in clients]
        for client, result in results:
            if error := result.exception():
                self.failed += 1
                print(f"FAIL {title}, {client.name}: {type(error).__name__}: {error}", flush=True)
            else:
                passed.append(client)
        self.passed += len(passed)
        if passed:
            print(f"ok   {title} ({time.monotonic() - started:.0f} s): {' '.join(client.name for client in passed)}", flush=True)
        return passed
