"""Promotes the standby under load, continues the work there, and goes back. Each time, the API must show the same on both sides.

Clients follow the first promotion by themselves, while the old cluster keeps running.
"""

import json
import pathlib
import time
import urllib.error
from collections.abc import Sequence

import clients
import differences
import regions
import view
from buckets import Bucket
from harness.balancer import is_ready
from harness.waiting import wait_for
from load import Load
from regions import Regions, Site, Standby
from workload import Workload


def audit_before(site: Site, millis: float) -> list[object]:
    return [record for record in view.records(site.frontend, view.AUDIT) if record["timestamp"] < millis]


def take_view(site: Site, workload: Workload) -> view.View:
    """Omits the objects of the clients, which continue to change them in the promoted cluster."""
    return differences.without(view.take(site.frontend, site.bucket, workload.unlisted), clients.PREFIX)


def check_withdrawal(fenced: Site) -> None:
    records = "/v1/topics/small/partitions/0/records"
    for method, path, body in [("POST", "/v1/topics/small/records", {"records": [{"value": "after the fence"}]}), ("GET", records, None)]:
        try:
            fenced.frontend.call(method, path, body)
            raise AssertionError(f"the former primary accepts {method} {path}")
        except urllib.error.HTTPError as error:
            assert error.code == 503 and json.load(error)["reason"] == "cluster_fenced", error
    wait_for("withdrawal of the former primary", lambda: not is_ready(fenced.frontend))
    assert not fenced.frontend.call("GET", "/v1/cluster")["healthy"]
    fenced.frontend.open("GET", "/metrics").close()


def read_and_kill(fenced: Site, workload: Workload, promoted_at: float) -> tuple[view.View, list[object]]:
    """Returns the final state and the audit log from the cluster's own nodes, since its backup is under test.

    A fenced cluster refuses reads, and no command opens it after a promotion. So this edits the request in its bucket, and leaves no trace there.
    Its audit log then grows by these reads and by the records that the fence has refused, which are not part of the final state.
    """
    assert fenced.worker is not None
    fenced.worker.kill()
    fenced.leave_balancer()
    bucket = fenced.bucket
    with bucket.rolled_back():
        path = f"{bucket.url.removeprefix('s3://')}/cluster/fence.json"
        request = json.loads(bucket.read(path))
        request["fence"] = {"number": request["fence"]["number"] + 1, "is_closed": False}
        bucket.write(path, json.dumps(request).encode())
        fenced.frontend.wait_until_ready()
        final = take_view(fenced, workload)
        changes = audit_before(fenced, promoted_at)
        fenced.kill()
    return final, changes


def move(world: Regions, old: Site, standby: Standby, workload: Workload, client_names: Sequence[str] = ()) -> Site:
    """Returns the promoted cluster."""
    new = Site(world, standby.own)
    load = Load(f"load-{old.bucket.name}", old.frontend)
    moving = clients.Clients(world, old, new, client_names)
    standby.wait_until_current()
    load.wait_for_steps(workload.random.randint(10, 20))
    moving.wait_for_progress()
    report = standby.promote(new)
    promoted_at = time.time() * 1_000
    assert report["promotion"]["planned"] and report["complete"] and not report["skipped"], report
    with old.bucket.cut_off():
        new.start()
    load.stop()
    standby.follower.wait()
    moving.wait_for_progress()
    moving.finish(new)
    check_withdrawal(old)
    expected, changes = read_and_kill(old, workload, promoted_at)

    with old.bucket.cut_off():
        differences.require_none(expected, take_view(new, workload))
        copied = view.records(new.frontend, view.AUDIT)[: len(changes)]
        assert changes and copied == changes, f"the audit log lacks {[record for record in changes if record not in copied]}"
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
        west = move(world, east, standby, workload, clients.SHORT if short else list(clients.COMMANDS))

        west.start_worker()
        standby = follow(world, world.west, world.east)
        workload.run(west.cluster)
        move(world, west, standby, workload)
