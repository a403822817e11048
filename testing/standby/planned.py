"""Promotes the standby under load, continues the work there, and goes back. Each time, the API must show the same on both sides."""

import pathlib
import urllib.error

import differences
import regions
import view
from buckets import Bucket
from load import Load
from regions import Regions, Site, Standby
from workload import Workload


def audit(site: Site) -> list[object]:
    return list(view.records(site.frontend, view.AUDIT))


def move(world: Regions, old: Site, standby: Standby, workload: Workload) -> Site:
    """Returns the promoted cluster. The fenced one still answers reads, and so shows its final state."""
    load, new = Load(f"load-{old.bucket.name}", old.frontend), Site(world, standby.own)
    standby.wait_until_current()
    load.wait_for_steps(workload.random.randint(10, 20))
    report = standby.promote(new)
    load.stop()
    assert report["promotion"]["planned"] and report["complete"] and not report["skipped"], report
    standby.follower.wait()
    try:
        old.frontend.call("POST", "/v1/topics/small/records", {"records": [{"value": "after the fence"}]})
        raise AssertionError("the former primary accepts appends")
    except urllib.error.HTTPError as error:
        assert error.code == 503 and b"fenced" in error.read(), error
    expected, changes = view.take(old.frontend, old.bucket, workload.unlisted), audit(old)
    old.kill()

    with old.bucket.cut_off():
        new.start()
        differences.require_none(expected, view.take(new.frontend, new.bucket, workload.unlisted))
        assert changes and audit(new)[: len(changes)] == changes, "the audit log differs"
        steps = load.steps_in(new.frontend, new.bucket)
        assert len(load.acknowledged) <= steps <= load.sent, f"{steps} steps, but {len(load.acknowledged)} were acknowledged"
        workload.check_behavior(new.cluster, is_planned=True)
        new.verify()
    print(f"{old.bucket.name} to {new.bucket.name}: {len(expected)} responses are equal, with all {steps} steps of the load", flush=True)
    return new


def follow(world: Regions, primary: Bucket, own: Bucket) -> Standby:
    standby = Standby(world, primary, own)
    standby.follower.start()
    return standby


def run(programs: pathlib.Path, seed: int, short: bool) -> None:
    with regions.running(programs, nodes=1 if short else 3) as world:
        workload, east = Workload(seed), Site(world, world.east)
        east.start_as_primary()
        standby = follow(world, world.east, world.west)
        workload.run(east.cluster)
        west = move(world, east, standby, workload)

        west.start_worker()
        standby = follow(world, world.west, world.east)
        workload.run(west.cluster)
        move(world, west, standby, workload)
