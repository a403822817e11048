#!/usr/bin/env python3
"""Deploy Carnax with Lambda functions as its frontends, on LocalStack or on AWS (docs/operate/aws.md).

The file carnax.toml declares the deployment. The folder .carnax beside it holds the Terraform state.
"""

import argparse
import contextlib
import fcntl
import os
import sys
from collections.abc import Iterator
from pathlib import Path

if sys.version_info < (3, 11) or sys.platform != "linux":  # noqa: UP036
    sys.exit("carnax-deploy needs Linux, and Python 3.11 or newer")

import checks
import declarations
import manifest
import packages
from commands import Failure, step
from on_aws import OnAws
from on_localstack import OnLocalStack
from programs import Programs
from target import Options, Target

TARGETS = {"localstack": OnLocalStack, "aws": OnAws}
COMMANDS = {
    "up": "Create or update the deployment, then append and read a record",
    "check": "Check the status, an append, a read, the workers and maintenance",
    "down": "Remove the deployment with all its records",
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="carnax-deploy",
        description=__doc__,
        epilog="commands:\n" + "".join(f"  {name:7}{text}\n" for name, text in COMMANDS.items()) + "\nExample: carnax-deploy up localstack",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("command", choices=COMMANDS)
    parser.add_argument("target", choices=TARGETS)
    parser.add_argument("--file", type=Path, default="carnax.toml", help="Read this file (default: carnax.toml)")
    parser.add_argument("--yes", action="store_true", help="Change or remove a deployment on AWS without confirmation")

    def option(name: str, variable: str, metavar: str, text: str, default: str | None = None, kind: type = str) -> None:
        text += f" [{variable}]" + (f" (default: {default})" if default else "")
        parser.add_argument(name, type=kind, metavar=metavar, default=os.environ.get(variable) or default, help=text)

    option("--programs", "CARNAX_BIN_DIR", "FOLDER", "Take the programs from this folder instead of building them", kind=Path)
    option("--localstack-port", "CARNAX_LOCALSTACK_PORT", "PORT", "Start LocalStack on this port", "4566", int)
    option("--api-port", "CARNAX_API_PORT", "PORT", "Let it serve the function URL on this port too", "8080", int)
    option("--localstack-endpoint", "LOCALSTACK_ENDPOINT", "URL", "Use this running LocalStack instead")
    option("--node-host", "CARNAX_NODE_HOST", "ADDRESS", "Start the metadata nodes on this address, which its functions must reach")
    return parser.parse_args()


def up(target: Target, programs: Path | None) -> None:
    for warning in target.manifest.warnings():
        step(f"warning: {warning}")
    step("checking prerequisites")
    given = Programs.find(programs) if programs else None
    target.check_prerequisites()
    built = given or Programs.build(target.profile)
    built.remember(target.folder)
    step("packaging functions")
    workers = {name: packages.worker_variables(name, worker, built.architecture, target.folder) for name, worker in target.manifest.workers.items()}
    variables = target.manifest.variables() | {"architecture": built.architecture, "workers": workers}
    outputs = target.apply(built, variables)

    carnax = target.command_line(built, outputs)
    step("waiting for the cluster")
    checks.wait_for_cluster(carnax, target)
    step("creating topics, queues and wake-ups")
    declarations.declare(carnax, target.manifest, outputs, target.folder / "declared.json")
    step("appending and reading a record")
    checks.append_and_read(carnax)
    checks.workers(target, outputs["worker_functions"])
    print(f"API: {target.api(outputs)}")
    for name, queue in outputs["queues"].items():
        print(f"SQS queue {name}: {queue['url']}")
    for node in outputs.get("outdated_metadata_nodes", []):
        print(f"outdated metadata node: run infra/scripts/replace-metadata-node.sh {node} in {target.terraform.root}")


def check(target: Target, programs: Path | None) -> None:
    outputs = target.terraform.outputs()
    if "function_url" not in outputs:
        raise Failure(f"no deployment in {target.folder}: run `carnax-deploy up` first")
    carnax = target.command_line(Programs.find(programs) if programs else Programs.remembered(target.folder), outputs)
    step("appending and reading a record")
    checks.append_and_read(carnax)
    checks.workers(target, outputs.get("worker_functions", {}))
    step("running maintenance")
    checks.maintenance(target, outputs["function_names"]["maintenance"])
    step("checking the status")
    checks.status(carnax)
    print("all checks passed")


@contextlib.contextmanager
def locked(file: Path) -> Iterator[None]:
    """Two runs would start processes twice, and replace each other's variables."""
    file.parent.mkdir(exist_ok=True)
    (file.parent / ".gitignore").write_text("*\n")
    with file.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("another carnax-deploy is running for this deployment") from None
        yield


def main() -> None:
    arguments = parse_arguments()
    options = Options(arguments.yes, arguments.localstack_port, arguments.api_port, arguments.localstack_endpoint, arguments.node_host)
    folder = arguments.file.resolve().parent / ".carnax" / arguments.target
    try:
        # The removal must also work if the file or the code of a worker is gone.
        declared = manifest.read(arguments.file) if arguments.command == "up" else manifest.Manifest()
        if arguments.command != "up" and not folder.exists():
            print(f"no deployment in {folder}", file=sys.stderr)
            sys.exit(0 if arguments.command == "down" else 1)
        with locked(folder.with_suffix(".lock")):
            folder.mkdir(exist_ok=True)
            target = TARGETS[arguments.target](folder, declared, options)
            if arguments.command == "down":
                target.remove()
                print("removed")
            else:
                (up if arguments.command == "up" else check)(target, arguments.programs)
    except (Failure, OSError) as failure:
        sys.exit(f"carnax-deploy: {failure}")
    except (KeyboardInterrupt, EOFError):
        sys.exit("carnax-deploy: interrupted; repeat the command to continue")


if __name__ == "__main__":
    main()
