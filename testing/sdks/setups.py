"""Creates the objects that the calls of Rust and of the command line need in order to succeed. Its requests avoid the gateway."""

import json
import socket
import struct
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

from harness.servers import KAFKA_PORT, TOKEN
from harness.waiting import DEADLINE_SECONDS
from sdk import Sdk

SASL_HANDSHAKE, INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, SASL_AUTHENTICATE = 17, 22, 24, 36


class Objects:
    """Those of one run of a driver. Each public method prepares a call, and returns its argument."""

    def __init__(self, sdk: Sdk, run: str, odd: str) -> None:
        self.sdk, self.run, self.odd, self.prefix = sdk, run, odd, f"{sdk.language}-{run}"
        self.call = sdk.frontend.call
        self.queue = f"/v1/queues/{urllib.parse.quote(odd, safe='')}"

    def topic(self, kind: str = "deleted", mode: str = "off") -> str:
        name = f"{self.prefix}-{kind}"
        self.call("PUT", f"/v1/topics/{name}", {"partitions": 1, "config": {"table.mode": mode}})
        return name

    def deleted_topic(self) -> str:
        name = self.topic(f"deleted-{time.monotonic_ns()}")
        self.call("DELETE", f"/v1/topics/{name}")
        return name

    def topic_with_key(self) -> str:
        return self._filled(self.topic("erased"))

    def erasure(self) -> str:
        name = self.topic_with_key()
        return f"{name} {self.call('POST', f'/v1/topics/{name}/erasures', {'keys': [self.odd], 'dry_run': True})['id']}"

    def table(self) -> str:
        return self._filled(self.topic("table", "raw"))

    def captured_table(self) -> str:
        return self.topic("captured", "cdc")

    def migrated_table(self) -> str:
        """Its source has added the column `new`."""
        name = self.topic(f"migrated-{time.monotonic_ns()}", "cdc")
        for row in [{"id": 1}, {"id": 2, "new": 2}]:
            event = {"op": "c", "before": None, "after": row, "source": {"connector": "postgresql", "table": "t"}}
            self.call("POST", f"/v1/topics/{name}/records", {"records": [{"key": json.dumps({"id": row["id"]}), "value": json.dumps(event)}]})
        return name

    def woken_queue(self) -> str:
        """Also the name of its topic. That stays empty, so no wake-up is ever sent."""
        name = self.topic("woken")
        self.call("PUT", f"/v1/queues/{name}", {"topics": [name]})
        return name

    def group_with_member(self) -> str:
        name = self.topic("joined")
        self.call("POST", f"/v1/groups/{name}/members", {"member": "member", "topics": [name]})
        return name

    def receipt(self) -> str:
        return str(self._lease()["receipt"])

    def dead_job(self) -> str:
        job = self._lease()
        self.call("POST", f"{self.queue}/settle", {"reject": [job["receipt"]]})
        return str(job["id"])

    def token(self) -> str:
        return str(self.call("POST", "/v1/tokens", {"grants": [{"operations": ["admin"]}]})["id"])

    def token_file(self) -> str:
        file = self.sdk.cluster.folder / f"{self.prefix}.token"
        file.write_text(TOKEN)
        return str(file)

    def schema_guid(self) -> str:
        return str(self.call("POST", f"/registry/subjects/{self.prefix}/versions", {"schema": '"int"'})["guid"]).replace("-", "")

    def transaction(self) -> str:
        """Opens one with the odd name as its id, and returns its number."""
        topic, transaction = text(self.topic("transactional")), text(self.odd)
        with socket.create_connection((self.sdk.frontend.address, KAFKA_PORT), DEADLINE_SECONDS) as connection, connection.makefile("rb") as reader:

            def exchange(key: int, version: int, body: bytes) -> bytes:
                frame = struct.pack(">hhih", key, version, 0, 0) + body
                connection.sendall(len(frame).to_bytes(4) + frame)
                return reader.read(int.from_bytes(reader.read(4)))

            login = f"\0token\0{TOKEN}".encode()
            exchange(SASL_HANDSHAKE, 1, text("PLAIN"))
            exchange(SASL_AUTHENTICATE, 0, len(login).to_bytes(4) + login)
            # The response ends with the id and epoch of the producer.
            producer = exchange(INIT_PRODUCER_ID, 0, transaction + struct.pack(">i", 600_000))[-10:]
            exchange(ADD_PARTITIONS_TO_TXN, 0, transaction + producer + struct.pack(">i", 1) + topic + struct.pack(">ii", 1, 0))
        found = self.call("GET", f"/v1/transactions/{urllib.parse.quote(self.odd, safe='')}")
        assert found["state"] == "ongoing", found
        return str(found["number"])

    def _filled(self, topic: str) -> str:
        self.call("POST", f"/v1/topics/{topic}/records", {"records": [{"key": self.odd, "value": "value"}]})
        return topic

    def _lease(self) -> Any:
        """A new job of the queue with the odd name, in a topic of its own."""
        self.call("POST", f"{self.queue}/declare", {"topics": [self._filled(self.topic("leased"))]})
        [job] = self.call("POST", f"{self.queue}/receive", {"max": 1, "wait_ms": 20_000, "lease_ms": 600_000})["messages"]
        return job


def text(value: str) -> bytes:
    return len(value.encode()).to_bytes(2) + value.encode()


SETUPS: dict[Callable[[Objects], str], list[str]] = {
    Objects.topic: ["topic delete"],
    Objects.deleted_topic: ["Admin.purge_topic", "topic undelete", "topic purge"],
    Objects.topic_with_key: ["Admin.erase_keys", "topic erase"],
    Objects.erasure: ["Admin.describe_erasure"],
    Objects.table: [
        *(f"Admin.{action}_table" for action in ["describe", "inspect", "rewrite", "rebuild", "drop"]),
        *("Admin.describe_table_rewrite", "Admin.describe_table_version", "Admin.preview_table_rebuild", "Admin.skip_damaged_table_records"),
        *(f"table {action}" for action in ["describe", "rewrite", "rebuild", "skip-damaged", "drop"]),
    ],
    Objects.captured_table: ["Admin.repair_table", "table repair", "Admin.declare_table_columns", "table migrate"],
    Objects.migrated_table: ["Admin.confirm_table_columns"],
    Objects.woken_queue: [
        *("Admin.put_wakeup", "Admin.put_queue_wakeup", "Admin.wakeup_details", "Admin.delete_wakeup"),
        *("wakeup put", "wakeup list", "wakeup delete"),
    ],
    Objects.group_with_member: ["Admin.remove_group_member", "group remove-member"],
    Objects.receipt: ["queue settle"],
    Objects.dead_job: ["queue discard"],
    Objects.token: ["Admin.alter_token", "Admin.revoke_token", "token alter", "token revoke"],
    Objects.token_file: ["token explain"],
    Objects.schema_guid: ["Registry.id_of"],
    Objects.transaction: ["Admin.describe_transaction", "Admin.abort_transaction", "transaction describe", "transaction abort"],
}
