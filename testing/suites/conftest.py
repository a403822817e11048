"""Adds the time of each suite to the report of pytest."""

import os
from collections.abc import Generator

import pytest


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
