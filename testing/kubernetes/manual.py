"""The code blocks of the manual."""

import time
import tomllib
from collections.abc import Mapping

from harness import page
from harness.page import ROOT
from images import REGISTRY
from shell import run

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
IMAGE = {"REGISTRY/carnax:VERSION": f"{REGISTRY}/carnax:{VERSION}"}


def preamble() -> str:
    """What all commands assume, with the chart of this build."""
    return page.block("operate/kubernetes.md#Kubernetes", {"CHART=infra/chart": f"CHART=carnax-{VERSION}.tgz"})


def change(arguments: str) -> str:
    return f"{preamble()}change {arguments}"


def follow(name: str, places: Mapping[str, str] | None = None) -> None:
    start = time.monotonic()
    run(preamble() + page.block(name, places))
    print(f"{name}: {time.monotonic() - start:.0f} s")
