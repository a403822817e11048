"""Goal: `up` refuses a rolling upgrade of a deployment below the floor, and `up --all-at-once` upgrades it with its data.

Method and arguments: as in main.py, with all programs of 0.6, including its function.
"""

import sys

from main import SHOP, Scenario, main


class Outage(Scenario):
    release = "bd01302"
    phases = ["released", "refusal", "all_at_once"]

    def released(self) -> None:
        """Version 0.6 deploys the shop."""
        self.write("a/carnax.toml", "shop", SHOP)
        self.run("up", "a/carnax.toml", version="old")
        self.order(1)

    def refusal(self) -> None:
        """The refusal names the way out, and changes nothing."""
        before = self.state("shop")
        for command in ("up", "up --keep-nodes"):
            assert "`carnax-deploy up aws --all-at-once`" in self.run(command, "a/carnax.toml", fails=True)
        assert self.state("shop") == before

    def all_at_once(self) -> None:
        """All nodes get new machines and keep their volumes, and the functions get the new code."""
        before = self.state("shop")
        code = self.code()
        self.run("up --all-at-once", "a/carnax.toml")

        after = self.state("shop")
        assert not set(before.outputs()["metadata_instances"].values()) & set(after.outputs()["metadata_instances"].values())
        assert [each["id"] for each in after.resources("aws_ebs_volume")] == [each["id"] for each in before.resources("aws_ebs_volume")]
        assert self.code() != code
        self.order(2)


if __name__ == "__main__":
    main(Outage, *sys.argv[1:])
