"""Adds the time of each suite to the report of pytest, and in the long tier to its record."""

import os
import signal
from collections.abc import Generator

import pytest

pytest_plugins = ["record"] if "CARNAX_CI_RECORD" in os.environ else []


def pytest_configure() -> None:
    # A script has its own process group, which `run` kills only if pytest ends with an exception.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    before = processor_seconds()
    try:
        return (yield)
    finally:
        item.user_properties.append(("cpu", processor_seconds() - before))


def processor_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        cpu = dict(report.user_properties).get("cpu", 0)
        terminalreporter.write_line(f"{report.outcome:8} {report.duration:4.0f} s  {cpu:4.0f} s of CPU  {report.head_line}")
