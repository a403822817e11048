#!/usr/bin/env python3
"""Checks the values of a Terraform plan against the constraints of AWS. It needs botocore, and sends no request.

    terraform show -json PLAN | check_plan.py

Values that are known only after the apply are not checked.
"""

import json
import sys
from dataclasses import dataclass, field

import models
import reference
from models import Json, Unchecked


@dataclass
class Findings:
    resources: int = 0
    violations: list[str] = field(default_factory=list)
    # Attributes for which operations.py names no request member, as `TYPE.ATTRIBUTE`.
    unchecked: set[str] = field(default_factory=set)


def check(plan: Json) -> Findings:
    findings = Findings()
    for resource in plan.get("resource_changes", []):
        kind, values = resource["type"], resource["change"]["after"]
        if resource["mode"] != "managed" or not kind.startswith("aws_") or values is None:
            continue
        findings.resources += 1
        # The state has 0 for numbers that were never set.
        before = resource["change"]["before"] or {}
        values = {name: value for name, value in values.items() if not value == before.get(name) == 0}
        for finding in (*models.check_resource(kind, values), *reference.check_resource(kind, values)):
            if isinstance(finding, Unchecked):
                findings.unchecked.add(f"{kind}.{finding.path}")
            else:
                findings.violations.append(f"{resource['address']}: {finding}")
    return findings


def main() -> int:
    findings = check(json.load(sys.stdin))
    for violation in findings.violations:
        print(violation, file=sys.stderr)
    print(f"resources checked: {findings.resources}, violations: {len(findings.violations)}")
    return 1 if findings.violations or not findings.resources else 0


if __name__ == "__main__":
    sys.exit(main())
