"""The principals of the test of access over time, and the changes of their access."""

import dataclasses
import urllib.error
import urllib.parse
from typing import Any

import callers
from callers import Caller
from harness.providers import Issuer
from harness.servers import Server
from uses import SINK

# The changes that apply to each kind of principal. Their first turn is in this order, so that one round has the most important.
CHANGES = {
    "password": ["rotate", "recreate", "deny", "nothing", "withdraw", "disable"],
    "token": ["disable", "recreate", "deny", "withdraw"],
    "member": ["withdraw", "disable group", "deny", "disable"],
    "administrator": ["disable", "disable group"],
}
ENDS_CREDENTIAL, LOCKS_OUT = {"rotate", "recreate"}, {"disable", "disable group"}


@dataclasses.dataclass
class Subject:
    """It reads the topic with its name, and writes the topics `SINK` and `dead_letters`."""

    kind: str
    name: str
    admin: Server
    issuer: Issuer
    caller: Caller = dataclasses.field(init=False)
    passwords: int = 0
    # The last change, until it is undone.
    change: str = "nothing"

    def __post_init__(self) -> None:
        self.dead_letters, self.failing, self.group = f"dead-{self.name}", f"{self.name}-failing", f"Group:{self.name}"
        self.new_credential()
        if self.kind == "administrator":
            self.acls("add", self.acl(self.group, "cluster", "kafka-cluster", "admin"))
        elif self.kind != "token":
            rows = [("topic", SINK, "write"), ("topic", self.dead_letters, "write"), ("group", self.name, "all"), ("group", self.failing, "all")]
            self.acls("add", self.permission(), *(self.acl(self.caller.principal, *row) for row in rows))

    def apply(self, change: str) -> bool:
        """Returns whether the servers have this change."""
        if change == "deny":
            self.acls("add", self.denial())
        elif change == "withdraw":
            self.permit(False)
        elif change in ENDS_CREDENTIAL:
            if change == "recreate":
                self.admin.call("DELETE", f"/v1/{'tokens' if self.kind == 'token' else 'users'}/{self.user()}")
            self.new_credential()
        elif change in LOCKS_OUT:
            try:
                self.admin.call("PUT", self.disabled(change), {})
            except urllib.error.HTTPError as error:
                assert error.code == 404, error.read()
                return False
        self.change = change
        return True

    def undo(self) -> None:
        if self.change == "deny":
            self.acls("remove", self.denial())
        elif self.change == "withdraw":
            self.permit(True)
        elif self.change in LOCKS_OUT:
            self.admin.call("DELETE", self.disabled(self.change))
        self.change = "nothing"

    def new_credential(self) -> None:
        if self.kind == "password":
            self.passwords += 1
            self.admin.call("PATCH", f"/v1/users/{self.name}", {"password": f"confidential-{self.passwords}"})
            self.caller = callers.with_password(self.name, f"confidential-{self.passwords}")
        elif self.kind == "token":
            self.caller = callers.with_token(self.admin.call("POST", "/v1/tokens", self.grants(True))["token"])
        else:
            self.caller = callers.with_jwt(f"User:{self.name}", self.issuer.token(self.name, groups=[self.name]))

    def permit(self, reads: bool) -> None:
        if self.kind == "token":
            self.admin.call("PATCH", f"/v1/tokens/{self.user()}", self.grants(reads))
        else:
            self.acls("add" if reads else "remove", self.permission())

    def grants(self, reads: bool) -> dict[str, Any]:
        topics = [(self.name, "read" if reads else "describe"), (SINK, "write"), (self.dead_letters, "write")]
        grants = [{"operations": [operation], "topics": {"name": name}} for name, operation in topics]
        return {"grants": [*grants, {"operations": ["group", "alter"], "groups": {"prefix": self.name}}]}

    def permission(self) -> dict[str, str]:
        return self.acl(self.group if self.kind == "member" else self.caller.principal, "topic", self.name, "read")

    def denial(self) -> dict[str, str]:
        return self.acl(self.caller.principal, "topic", self.name, "read") | {"permission": "deny"}

    def user(self) -> str:
        return self.caller.principal.removeprefix("User:")

    def disabled(self, change: str) -> str:
        return f"/v1/disabled-principals/{urllib.parse.quote(self.group if change == 'disable group' else self.caller.principal, safe='')}"

    def acls(self, verb: str, *acls: dict[str, str]) -> None:
        self.admin.call("POST", "/v1/acls", {verb: acls})

    @staticmethod
    def acl(principal: str, kind: str, name: str, operation: str) -> dict[str, str]:
        return {"principal": principal, "resource_type": kind, "pattern": "literal", "name": name, "operation": operation, "permission": "allow"}
