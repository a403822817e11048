"""The rules, which are the same for each case."""

import dataclasses
import re
import time
from collections.abc import Callable

from cases import Case, Scene
from clients import Clients, Trouble
from harness.waiting import DEADLINE_SECONDS
from views import Views

ROUND_SECONDS = 3
TEXT_CHARS_MAX = 600


@dataclasses.dataclass(frozen=True)
class Limits:
    # An attempt that takes longer has stalled.
    stall_seconds: float = 3.5
    # From the first trouble of a client until all views show it.
    notice_seconds: float = 60
    # A fault that no client notices lasts this long.
    harmless_seconds: float = 40
    # A healthy cluster is watched this long, which is more than an alert needs.
    healthy_seconds: float = 80


# For busy machines: no limit depends on their speed.
SHORT = Limits(stall_seconds=DEADLINE_SECONDS, notice_seconds=DEADLINE_SECONDS, healthy_seconds=20)


class Trial:
    """One case on a healthy cluster under load."""

    def __init__(self, case: Case, scene: Scene, clients: Clients, limits: Limits) -> None:
        self.case = case
        self.scene = scene
        self.clients = clients
        self.limits = limits
        self.views = Views(scene.world)
        self.results: list[str] = []
        self.failures: list[str] = []
        # The last text of each view that was red.
        self.texts: dict[str, str] = {}

    def run(self) -> None:
        self.wait_until_green("before the fault", 1, self.complaints)
        if self.failures:
            return
        if self.case.fault is None:
            self.watch_healthy_cluster()
            return

        repair = self.case.fault(self.scene)
        self.watch_fault()
        repair()
        seconds = self.wait_until_green("after the repair", 2, lambda: self.complaints() or self.complaints_of_commands())
        self.results.append(f"green {seconds:.0f} s")

    def watch_healthy_cluster(self) -> None:
        start = time.monotonic()
        while time.monotonic() < start + self.limits.healthy_seconds and not self.failures:
            time.sleep(ROUND_SECONDS)
            self.expect_green("without a fault", [*self.complaints(), *(trouble.last for trouble in self.clients.lasting_trouble(start))])
        self.wait_until_green("without a fault", 1, self.complaints)
        self.expect_green("without a fault", self.complaints_of_commands())
        self.results.append(f"green for {time.monotonic() - start:.0f} s")

    def watch_fault(self) -> None:
        """While clients fail or stall, each view must turn red in time, stay so, and name the cause."""
        start = time.monotonic()
        seen: dict[str, float] = {}
        console = ""
        while True:
            time.sleep(ROUND_SECONDS)
            now = time.monotonic()
            troubles = self.clients.lasting_trouble(start)
            is_late = bool(troubles) and now > troubles[0].since + self.limits.notice_seconds - ROUND_SECONDS

            is_red = self.look("console", self.views.console, seen)
            console = console + ("R" if is_red else "g") if troubles else ""
            self.look("alert", self.views.alert, seen)
            # These start processes.
            if troubles and ("console" in seen or is_late):
                for name, view in [("status", self.views.status), ("doctor", lambda: self.views.doctor("--read-only"))]:
                    if name not in seen:
                        self.look(name, view, seen)

            if troubles and (is_late or (is_red and len(seen) == 4)):
                self.judge(troubles, seen, is_steady=re.fullmatch("g*R*", console) is not None)
                return
            if not troubles and now > start + (self.limits.notice_seconds if self.case.hurts else self.limits.harmless_seconds):
                self.results.append(f"clients work, console {'red' if is_red else 'green'}")
                if self.case.hurts:
                    self.failures.append("the fault has not reached the clients, so the case tests nothing")
                return

    def look(self, name: str, view: Callable[[], list[str]], seen: dict[str, float]) -> bool:
        """Notes when a view has first named the cause, or a command that shows it. Returns whether it is red."""
        now = time.monotonic()
        text = "\n".join(view())
        if text and name not in seen:
            self.texts[name] = text if re.search(self.case.cause, text) else self.views.with_diagnosis(text)
            if re.search(self.case.cause, self.texts[name]):
                seen[name] = now
        return bool(text)

    def judge(self, troubles: list[Trouble], seen: dict[str, float], is_steady: bool) -> None:
        self.results.append(f"hurts {', '.join(sorted(trouble.last.partition(':')[0] for trouble in troubles))}")
        for name in ["status", "doctor", "alert", "console"]:
            if name in seen:
                self.results.append(f"{name} {max(0, seen[name] - troubles[0].since):.0f} s")
            elif name in self.texts:
                self.failures.append(f"{name} names no cause ({self.case.cause}): {shortened(self.texts[name])}")
            else:
                self.failures.append(f"{name} stays green")
        if not is_steady:
            self.failures.append("console turns green while clients fail")

        advice = self.views.with_diagnosis("\n".join(self.views.status()))
        if "status" in seen and not re.search(self.case.advice, advice):
            self.failures.append(f"status lacks the advice that works ({self.case.advice}): {shortened(advice)}")
        if self.failures:
            self.failures.append(f"a client gets: {shortened(troubles[0].last)}")

    def wait_until_green(self, when: str, successes: int, views: Callable[[], list[str]]) -> float:
        """Waits until each probe has succeeded, and the views have no complaints. Returns the seconds."""
        start = time.monotonic()
        while True:
            time.sleep(ROUND_SECONDS)
            complaints = self.clients.not_working(start, successes) or views()
            if not complaints:
                return time.monotonic() - start
            if time.monotonic() > start + DEADLINE_SECONDS:
                self.expect_green(f"deadline exceeded: {when}", complaints)
                return DEADLINE_SECONDS

    def complaints(self) -> list[str]:
        return [*(reason for page in self.views.consoles() for reason in page), *self.views.alert()]

    def complaints_of_commands(self) -> list[str]:
        return [*self.views.status(), *self.views.doctor("--quick")]

    def expect_green(self, when: str, complaints: list[str]) -> None:
        self.failures += [f"{when}: {shortened(complaint)}" for complaint in dict.fromkeys(complaints)]


def shortened(text: str) -> str:
    return " ".join(text.split())[:TEXT_CHARS_MAX]
