"""Goal: a release of the chart monitors only the parts that it runs, and its alerts ignore all other releases.

Method: Helm renders each kind of release. promtool evaluates the rules of three releases together, as one Prometheus does.
"""

import functools
import json
import re
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

INFRA = Path(__file__).resolve().parent
VALUES = {
    "east": "standby.mode=none",
    "north": "standby.mode=none",
    "west": "standby.mode=follow",
    "promoting": "standby.mode=promote",
    "restoring": "standby.mode=none,restore.enabled=true",
}
ALERTS = {rule["alert"]: rule for group in yaml.safe_load((INFRA / "monitoring/alerts.yaml").read_text())["groups"] for rule in group["rules"]}


@functools.cache
def objects(namespace: str) -> list[Any]:
    values = ["--values", str(INFRA / "chart/ci/standby-values.yaml"), "--set", f"{VALUES[namespace]},tls.source=secrets"]
    result = subprocess.run(["helm", "template", "carnax", INFRA / "chart", "--namespace", namespace, *values], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return [entry for entry in yaml.safe_load_all(result.stdout) if entry]


def specs(namespace: str, *kinds: str) -> list[Any]:
    return [entry["spec"] for entry in objects(namespace) if entry["kind"] in kinds]


def rules(namespace: str) -> dict[str, Any]:
    return {rule["alert"]: rule for spec in specs(namespace, "PrometheusRule") for group in spec["groups"] for rule in group["rules"]}


def selectors(expression: str) -> list[str]:
    """Every name that is not a function, a keyword or a label, with its matchers."""
    expression = re.sub(r"\b(by|without|on|ignoring) \(.*?\)", "", expression)
    names = re.findall(r"\b[a-z_]\w*\b(?! *\()(?:\{.*?\})?", expression)
    return [name for name in names if name not in {"and", "or", "unless", "bool", "offset"}]


class Releases(unittest.TestCase):
    def test_a_release_has_a_monitor_for_each_part_that_it_runs(self) -> None:
        for namespace in VALUES:
            running = {spec["selector"]["matchLabels"]["app"] for spec in specs(namespace, "StatefulSet", "Deployment") if spec["replicas"]}
            monitored = {spec["selector"]["matchLabels"]["app"] for spec in specs(namespace, "ServiceMonitor")}
            self.assertEqual(monitored, running, namespace)

    def test_a_release_has_the_alerts_of_the_parts_that_it_runs(self) -> None:
        standby = {name for name in ALERTS if name.startswith("CarnaxStandby")}
        frontend = {name for name, rule in ALERTS.items() if "carnax_frontend_" in rule["expr"]}
        self.assertEqual(set(rules("east")), set(ALERTS) - standby)
        self.assertEqual(set(rules("west")), standby | {"CarnaxServerDown"})
        self.assertEqual(set(rules("restoring")), frontend | {"CarnaxServerDown"})
        self.assertEqual(specs("promoting", "PrometheusRule"), [])

    def test_every_alert_selects_and_names_its_namespace(self) -> None:
        for namespace in ("east", "west"):
            matcher = f'namespace="{namespace}"'
            for name, rule in rules(namespace).items():
                self.assertEqual({matcher in selector for selector in selectors(rule["expr"])}, {True}, rule["expr"])
                original = rule["expr"].replace(f"{{{matcher}}}", "").replace(f"{matcher}, ", "")
                self.assertEqual(rule | {"expr": original}, ALERTS[name] | {"labels": ALERTS[name]["labels"] | {"namespace": namespace}})

    def test_a_fault_raises_one_alert_in_its_own_release(self) -> None:
        healthy = {
            'carnax_metadata_leading{namespace="east"}': 1,
            'carnax_metadata_leading{namespace="north"}': 1,
            'carnax_standby_age_seconds{namespace="west"}': 12,
        }
        cases = [
            (healthy, []),
            (healthy | {'carnax_metadata_leading{namespace="east"}': 0}, [("CarnaxNoLeader", "east")]),
            ({}, [("CarnaxNoLeader", "east"), ("CarnaxNoLeader", "north")]),
            (healthy | {'carnax_standby_age_seconds{namespace="west"}': 600}, [("CarnaxStandbyStale", "west")]),
            (healthy | {'up{namespace="west", job="carnax-standby"}': 0}, [("CarnaxServerDown", "west")]),
            (healthy | {'up{namespace="east", job="carnax-frontend"}': 0}, [("CarnaxServerDown", "east")]),
            (healthy | {'carnax_metadata_concerns{namespace="north", kind="table"}': 1}, [("CarnaxUnhealthy", "north")]),
        ]
        tests = [
            {
                "interval": "1m",
                "input_series": [{"series": name, "values": f"{value}x3"} for name, value in series.items()],
                "promql_expr_test": [
                    {
                        "expr": 'count by (alertname, namespace) (ALERTS{alertstate="firing"})',
                        "eval_time": "3m",
                        "exp_samples": [{"labels": f'{{alertname="{name}", namespace="{place}"}}', "value": 1} for name, place in firing],
                    }
                ],
            }
            for series, firing in cases
        ]

        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        groups = [{"name": namespace, "rules": list(rules(namespace).values())} for namespace in ("east", "north", "west")]
        (folder / "rules.yaml").write_text(json.dumps({"groups": groups}))
        (folder / "test.yaml").write_text(json.dumps({"rule_files": ["rules.yaml"], "tests": tests}))
        result = subprocess.run(["promtool", "test", "rules", folder / "test.yaml"], capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)


if __name__ == "__main__":
    unittest.main()
