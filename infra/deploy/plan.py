"""Reads a plan of Terraform, and refuses one that would lose data."""

from collections.abc import Mapping
from dataclasses import dataclass

from commands import Aws, Failure, Json, has_code, step

NEVER_DELETED = ("aws_s3_bucket", "aws_ebs_volume", "aws_instance")
COUNTS = {
    "ApproximateNumberOfMessages": "waiting",
    "ApproximateNumberOfMessagesNotVisible": "in flight",
    "ApproximateNumberOfMessagesDelayed": "delayed",
}


@dataclass(frozen=True)
class Plan:
    # The output of `terraform show -json`.
    document: Mapping[str, Json]

    def changes(self, *actions: str, kind: str | None = None) -> list[Json]:
        """The resources with one of these actions. A replacement has both `delete` and `create`."""
        changes = self.document.get("resource_changes", [])
        return [each for each in changes if kind in (None, each["type"]) and set(actions) & set(each["change"]["actions"])]

    def output(self, name: str, when: str) -> Json:
        """The value `before` or `after` the apply, or None if it is unknown."""
        return self.document.get("output_changes", {}).get(name, {}).get(when)

    def variable(self, name: str) -> Json:
        return self.document.get("variables", {}).get(name, {}).get("value")

    def addresses(self, *actions: str) -> set[str]:
        return {change["address"] for change in self.changes(*actions)}


def check_losses(plan: Plan, aws: Aws) -> None:
    for change in plan.changes("delete"):
        if change["type"] in NEVER_DELETED and not is_harmless(change):
            raise Failure(f"the change would delete {change['address']}: undo it, or create another deployment")

    if losses := [f"  {url}: {messages}\n" for url in deleted_queues(plan) if (messages := messages_in(url, aws))]:
        raise Failure(
            f"the change would delete SQS queues that have messages:\n{''.join(losses)}"
            "Stop their senders, and keep their entries until they are empty, or discard the messages with `aws sqs purge-queue --queue-url URL`."
        )


def is_harmless(deletion: Json) -> bool:
    """A resource is tainted if its creation was interrupted, so it was never used. An instance that is replaced on request keeps its volume."""
    reason = deletion.get("action_reason")
    return bool(reason == "replace_because_tainted" or (reason == "replace_by_request" and deletion["type"] == "aws_instance"))


def warn_of_senders(plan: Plan) -> None:
    """A queue that is still in use looks empty while its consumer keeps up, and SQS counts new messages with a delay."""
    if urls := deleted_queues(plan):
        step(f"warning: the change deletes SQS queues; unless their senders stopped a minute ago, messages can be lost: {', '.join(urls)}")


def deleted_queues(plan: Plan) -> list[str]:
    """Omits those of workers, whose messages only start them. Their jobs are in the cluster."""
    workers = plan.output("worker_functions", "before") or {}
    return [change["change"]["before"]["id"] for change in plan.changes("delete", kind="aws_sqs_queue") if change.get("index") not in workers]


def messages_in(url: str, aws: Aws) -> str:
    try:
        counts = aws("sqs", "get-queue-attributes", "--queue-url", url, "--attribute-names", *COUNTS)["Attributes"]
    except Failure as failure:
        if has_code(failure, "AWS.SimpleQueueService.NonExistentQueue", "QueueDoesNotExist"):
            return ""
        raise
    return ", ".join(f"{counts[name]} {text}" for name, text in COUNTS.items() if int(counts[name]))


def check_new_queues(plan: Plan, aws: Aws, name: str) -> None:
    """SQS answers a creation with an existing queue of that name, which `down` would then delete."""
    new = {change["change"]["after"]["name"] for change in plan.changes("create", kind="aws_sqs_queue")}
    if not new:
        return
    for url in (aws("sqs", "list-queues", "--queue-name-prefix", f"{name}-") or {}).get("QueueUrls", []):
        if url.rpartition("/")[2] in new and (aws("sqs", "list-queue-tags", "--queue-url", url) or {}).get("Tags", {}).get("System") != name:
            raise Failure(f"the SQS queue {url} exists, and is not part of the deployment {name}: rename the entry")
