"""The steps of docs/operate/upgrades.md: the metadata nodes come before the functions, and the user raises the feature level."""

import os

import checks
from commands import INFRA, CommandLine, Failure, Json, need, run, step
from plan import Plan
from target import Target

ONLY_NODES = "-target=module.metadata_cluster"
ONLY_PUBLIC_PERMISSION = "-target=module.frontend_lambda.aws_lambda_permission.invoke_through_url"


def check_version(carnax: CommandLine, deployed: str | None, version: str) -> None:
    """An outdated checkout would install programs that cannot read the metadata log."""
    if deployed and release_of(version) < release_of(deployed) and not is_level_behind(carnax.json("cluster", "status")[0]):
        raise Failure(f"programs too old: the cluster has the feature level of {deployed}, actual {version}")


def release_of(version: str) -> list[int]:
    return [int(number) for number in version.split(".")[:2] if number.isdigit()]


def nodes_to_replace(plan: Plan, carnax: CommandLine) -> list[str]:
    nodes: list[str] = plan.output("outdated_metadata_nodes", "after") or []
    if nodes:
        need("jq", "install it to replace the outdated metadata nodes")
        try:
            carnax.json("cluster", "status")
        except Failure as failure:
            raise Failure(f"cannot replace metadata nodes without the status of the cluster: repair it with --keep-nodes first\n{failure}") from None
        step(f"The outdated metadata nodes {', '.join(nodes)} will be replaced first, one at a time. They keep their volumes.")
    return nodes


def replace_nodes(nodes: list[str], carnax: CommandLine, target: Target) -> None:
    environment = {name: value for name, value in target.terraform.environment.items() if not name.startswith("CARNAX_")}
    environment |= {"CARNAX_ENDPOINT": carnax.endpoint, "PATH": f"{carnax.program.parent}:{os.environ['PATH']}"}
    checks.wait_for_cluster(carnax, target)
    for node in nodes:
        step(f"replacing metadata node {node}")
        script = INFRA / "scripts/replace-metadata-node.sh"
        run(script, node, ONLY_NODES, "-compact-warnings", environment=environment, folder=target.terraform.root, shown=True)


def replaces_public_permission(plan: Plan) -> bool:
    """In one apply, Terraform would delete the permission of version 0.5 minutes before it adds the new one, and the public URL would answer 403."""
    return any(change["name"] == "public_invoke" for change in plan.changes("delete", kind="aws_lambda_permission"))


def remaining_step(carnax: CommandLine, outputs: Json) -> str | None:
    if nodes := outputs.get("outdated_metadata_nodes"):
        return f"outdated metadata nodes: {', '.join(nodes)}; `carnax-deploy up aws` replaces them"
    if is_level_behind(carnax.json("cluster", "status")[0]):
        return f"new features need `carnax cluster upgrade --endpoint {carnax.endpoint}`, which cannot be undone (docs/operate/upgrades.md)"
    return None


def is_level_behind(status: Json) -> bool:
    metadata = status["metadata"]
    return any(node.get("feature_level_max", 0) > metadata["feature_level"] for node in [metadata, *metadata["nodes"]])
