"""A small user of the same frontend and the same node as a load."""

import time

from harness.servers import Server


class Bystander:
    """Runs one job at a time. No request may be refused or time out, and the first receive must have the job."""

    def __init__(self, frontend: Server) -> None:
        self.frontend = frontend
        self.receipts: list[str] = []
        self.jobs = 0
        self.longest_seconds = 0.0
        # Records that expire soon are not merged, which would count as a cost of the load.
        frontend.call("PUT", "/v1/topics/bystander", {"partitions": 1, "config": {"retention.ms": 60_000}})
        frontend.call("PUT", "/v1/queues/bystander", {"topics": ["bystander"], "start": "earliest", "config": {"lease.ms": 3_600_000}})
        # Only the first job opens a session, and acknowledges no other.
        self.run_job()

    def run_job(self) -> None:
        started = time.monotonic()
        self.frontend.call("POST", "/v1/topics/bystander/records", {"records": [{"value": str(self.jobs)}]})
        messages = self.frontend.call("POST", "/v1/queues/bystander/receive", {"max": 10, "wait_ms": 0, "ack": self.receipts})["messages"]
        assert [message["value"] for message in messages] == [str(self.jobs)], f"the bystander got {messages} instead of job {self.jobs}"
        self.receipts = [message["receipt"] for message in messages]
        self.jobs += 1
        self.longest_seconds = max(self.longest_seconds, time.monotonic() - started)
