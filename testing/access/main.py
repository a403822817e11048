"""Goal: with default settings, a server obeys only its owner.

Method: every HTTP route, Kafka request and call between servers is read from the product's tables. Each is sent as an anonymous caller, as web
pages, with a revoked token, and with each token that the manual advises: before, during and after the creation of the first token, and after a
restore. A route or request without an entry in expected.py fails the test.
"""

import argparse
import pathlib
import sys

import advice
import local_server
import phases
from findings import Findings, Kind
from setting import Trial
from sweep import Sweeper

ROOT = pathlib.Path(__file__).resolve().parents[2]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--faulty", type=pathlib.Path, help="test these servers of version 0.7 instead, and expect every kind of fault")
    parser.add_argument("--all", action="store_true", help="print every finding")
    options = parser.parse_args()

    findings = Findings()
    sweeper = Sweeper(ROOT, findings)
    # Version 0.7 does not have this grant.
    advised = [each for each in advice.read(ROOT) if not options.faulty or advice.Grant("alter", "group") not in each.grants]
    trial = Trial(options.faulty or options.programs, options.programs / "carnax-s3-test-server", advised, sweeper, findings)
    local_server.run(trial)
    phases.run(trial)

    print(f"{sweeper.count} requests: {len(sweeper.routes)} routes, {len(sweeper.calls)} calls, {len(trial.advice)} advised tokens")
    findings.report(options.all)
    if options.faulty:
        missed = [kind.value for kind in Kind if kind is not Kind.PERMISSION and kind not in findings.texts]
        assert not missed, f"faults that were not found: {missed}"
    elif findings.texts:
        sys.exit(1)


if __name__ == "__main__":
    main()
