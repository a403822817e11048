"""The steps of docs/operate/upgrades.md: the metadata nodes come before the functions, unless the cluster is too old for that."""

import contextlib
import os
import re
from collections.abc import Iterable

from commands import INFRA, Aws, CommandLine, Failure, Json, need, run, step
from plan import Plan
from programs import Programs
from rehearsal import temporary_server
from target import Target

ONLY_NODES = "-target=module.metadata_cluster"
ONLY_PUBLIC_PERMISSION = "-target=module.frontend_lambda.aws_lambda_permission.invoke_through_url"
HEARD_MILLIS_MAX = 2000
# The lowest feature level that this release serves.
FLOOR = 16


def check_rolling_upgrade(carnax: CommandLine, target: Target) -> None:
    """Below the floor, the first new node would be isolated from the old ones, or the cluster would refuse its old functions."""
    try:
        metadata = carnax.json("cluster", "status", "--timeout=20")[0]["metadata"]
    except Failure:
        # The apply may repair the cluster.
        return

    level = metadata.get("feature_level")
    if level is None or level >= FLOOR:
        return

    problem = f"feature level too low for a rolling upgrade: {level}, minimum {FLOOR}"
    at_once = f"{target.command('up', '--all-at-once')}, which replaces all metadata nodes and functions with an outage"
    if metadata["feature_level_max"] >= FLOOR:
        raise Failure(f"{problem}; finish the last upgrade with `carnax cluster upgrade --endpoint {carnax.endpoint}`, or run {at_once}")
    raise Failure(f"{problem}; copy the bucket, which is the only way back, and run {at_once} (docs/operate/upgrades.md)")


def check_level(carnax: CommandLine, programs: Programs) -> None:
    """An outdated checkout would install programs that cannot read the metadata log."""
    # Only a command line of the same build or archive has the level of the programs.
    if carnax.program.parent not in (programs.folder, programs.folder.parent):
        step("warning: feature level of the programs not checked: they do not run on this machine")
        return
    try:
        needed = carnax.json("cluster", "status", "--timeout=20")[0]["metadata"]["feature_level"]
    except Failure:
        # The apply may repair the cluster. It replaces no node without the status.
        return
    with temporary_server(carnax.program) as temporary:
        known = temporary.json("cluster", "status")[0]["metadata"]["feature_level_max"]
    # A cluster that is just starting has no level yet.
    if needed is not None and known < needed:
        raise Failure(f"programs too old: the cluster has the feature level {needed}, those in {programs.folder} support {known}")


def start_stopped_nodes(instances: list[str], aws: Aws) -> None:
    """A replacement first stops the old instance. If it is interrupted there, an apply attaches the volume again, but starts nothing."""
    if not instances:
        return
    filters = [f"Name=instance-id,Values={','.join(instances)}", "Name=instance-state-name,Values=stopping,stopped"]
    if stopped := aws("ec2", "describe-instances", "--filters", *filters, "--query", "Reservations[].Instances[].InstanceId"):
        step(f"starting stopped metadata nodes: {', '.join(stopped)}")
        aws("ec2", "wait", "instance-stopped", "--instance-ids", *stopped)
        aws("ec2", "start-instances", "--instance-ids", *stopped)


def nodes_to_replace(plan: Plan, carnax: CommandLine, broken: Iterable[str] = ()) -> list[str]:
    nodes = sorted({*(plan.output("outdated_metadata_nodes", "after") or []), *broken})
    if nodes:
        need("jq", "install it to replace the outdated metadata nodes")
        try:
            # The status gives up before a function says that it reaches no node.
            carnax.text("cluster", "settings", "--timeout=20")
        except Failure as failure:
            if "no_quorum" not in str(failure):
                problem = "cannot replace metadata nodes without the status of the cluster: repair the functions with --keep-nodes first"
                raise Failure(f"{problem}\n{failure}") from None
            step("warning: the functions reach no metadata leader. Unless one appears, the nodes are replaced without a check of their majority.")
        step(f"The metadata nodes {', '.join(nodes)} will be replaced first, one at a time. They keep their volumes.")
    return nodes


def replacements_at_once(plan: Plan) -> list[str]:
    """The arguments with which one plan replaces all outdated nodes. It needs no status, so it can continue an interrupted run."""
    nodes = plan.output("outdated_metadata_nodes", "after") or []
    if nodes:
        step(f"warning: the metadata nodes {', '.join(nodes)} are replaced at once. They keep their volumes, but requests fail for some minutes.")
    return [f'-replace=module.metadata_cluster.aws_instance.node["{node}"]' for node in nodes]


def replace_nodes(nodes: list[str], addresses: list[str], carnax: CommandLine, target: Target) -> None:
    """Broken nodes come first: the script refuses to stop a working one until they are repaired."""
    environment = {name: value for name, value in target.terraform.environment.items() if not re.match("CARNAX_(?!REPLACE_)", name)}
    environment |= {"CARNAX_ENDPOINT": carnax.endpoint, "PATH": f"{carnax.program.parent}:{os.environ['PATH']}"}
    # The instance of an interrupted replacement may still be starting.
    environment.setdefault("CARNAX_REPLACE_WAIT", str(target.start_seconds))

    remaining = {node: addresses[int(node) - 1] for node in nodes}
    while remaining:
        working = set()
        # The script decides what a missing status means.
        with contextlib.suppress(Failure):
            working = working_voters(carnax.json("cluster", "status")[0]["metadata"])
        node = next((node for node, address in remaining.items() if address not in working), next(iter(remaining)))
        del remaining[node]
        step(f"replacing metadata node {node}")
        script = INFRA / "scripts/replace-metadata-node.sh"
        run(script, node, ONLY_NODES, "-compact-warnings", environment=environment, folder=target.terraform.root, shown=True)


def working_voters(metadata: Json) -> set[str]:
    """Their addresses, with the limit of voters.jq."""
    voters = [node for node in metadata["nodes"] if node["role"] == "voter"]
    heard = [node for node in voters if node.get("last_heard_millis") is not None and node["last_heard_millis"] <= HEARD_MILLIS_MAX]
    return {node["address"] for node in voters if node in heard or node["node"] == metadata.get("leader")}


def replaces_public_permission(plan: Plan) -> bool:
    """In one apply, Terraform would delete the permission of version 0.5 minutes before it adds the new one, and the public URL would answer 403."""
    return any(change["name"] == "public_invoke" for change in plan.changes("delete", kind="aws_lambda_permission"))


def remaining_step(carnax: CommandLine, outputs: Json, target: Target) -> str | None:
    if nodes := outputs.get("outdated_metadata_nodes"):
        return f"outdated metadata nodes: {', '.join(nodes)}; {target.command('up')} replaces them"
    [status] = carnax.json("cluster", "status")
    if nodes := silent_nodes(status["metadata"], outputs.get("metadata_addresses", [])):
        options = [f"--replace-node {node}" for node in nodes]
        return f"warning: metadata nodes do not respond: {', '.join(nodes)}; unless they are starting, run {target.command('up', *options)}"
    if (held := target.terraform.variables().get("feature_level_max")) is not None:
        return f"feature_level_max holds the feature level at {held}: remove it for the features of a newer release (docs/operate/upgrades.md)"
    if is_level_behind(status):
        now = f"`carnax cluster upgrade --endpoint {carnax.endpoint}` raises it now"
        return f"the feature level rises in a day, which ends the way back; {now}, and feature_level_max holds it (docs/operate/upgrades.md)"
    return None


def silent_nodes(metadata: Json, addresses: list[str]) -> list[str]:
    """Only the leader knows them."""
    if metadata.get("leader") != metadata.get("answered_by"):
        return []
    return [str(number) for number, address in enumerate(addresses, 1) if address not in working_voters(metadata)]


def is_level_behind(status: Json) -> bool:
    metadata = status["metadata"]
    return any(node.get("feature_level_max", 0) > metadata["feature_level"] for node in [metadata, *metadata["nodes"]])
