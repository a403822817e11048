"""Ceph from unpacked Debian packages: one monitor, one storage daemon in memory, and the S3 gateway."""

import contextlib
import os
import pathlib
import subprocess
import uuid

import botocore.exceptions

from harness.ports import free_port
from harness.process import Process
from harness.waiting import DEADLINE_SECONDS, wait_for
from s3_server import BUCKET, Keys, S3Server

USER = "--uid=carnax"
CONFIGURATION = """
[global]
fsid = {cluster}
mon host = v2:127.0.0.1:{monitor_port}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = {folder}
crash dir = {folder}
admin socket =
log file =
mon cluster log file =
mon data = {folder}/monitor
mon data avail crit = 0
plugin dir = {libraries}/ceph
erasure code dir = {libraries}/ceph/erasure-code
osd class dir = {libraries}/rados-classes
osd data = {folder}/storage
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd crush chooseleaf type = 0
paxos propose interval = 0.05
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{port}
rgw thread pool size = 16
rgw bucket quota ttl = 0
"""


class Ceph(S3Server):
    def __init__(self, folder: pathlib.Path, installation: pathlib.Path) -> None:
        super().__init__(folder)
        self.programs = installation / "usr/bin"
        self.libraries = next(installation.glob("usr/lib/*-linux-gnu"))
        self.daemons: list[Process] = []

        libraries = [self.libraries, self.libraries / "ceph", installation / "usr/lib", installation / "lib" / self.libraries.name]
        self.settings = {
            "PATH": os.environ["PATH"],
            "CEPH_CONF": str(folder / "ceph.conf"),
            "LD_LIBRARY_PATH": ":".join(map(str, libraries)),
            "PYTHONPATH": str(installation / "usr/lib/python3/dist-packages"),
        }

    def start(self) -> None:
        cluster = uuid.uuid4()
        port = free_port()
        text = CONFIGURATION.format(cluster=cluster, monitor_port=port, folder=self.folder, libraries=self.libraries, port=self.port)
        (self.folder / "ceph.conf").write_text(text)

        self.run("monmaptool", "--create", f"--fsid={cluster}", "--addv", "a", f"[v2:127.0.0.1:{port}]", "monitors")
        self.run("ceph-mon", "--mkfs", "--id=a", f"--monmap={self.folder}/monitors")
        self.start_daemon("ceph-mon", "--id=a")

        (self.folder / "storage").mkdir()
        self.run("ceph", "osd", "create")
        self.run("ceph-osd", "--mkfs", "--id=0")
        self.start_daemon("ceph-osd", "--id=0")

        self.run("radosgw-admin", "user", "create", USER, "--display-name=Carnax", *self.key_options())
        self.start_daemon("radosgw")
        wait_for("start of Ceph", self.create_bucket)

    def kill(self) -> None:
        for daemon in self.daemons:
            daemon.kill()

    def limit(self, free_bytes: int) -> None:
        self.run("radosgw-admin", "quota", "set", f"--bucket={BUCKET}", f"--max-size={self.stored_bytes() + free_bytes}")
        self.run("radosgw-admin", "quota", "enable", f"--bucket={BUCKET}")

    def replace_keys(self) -> None:
        former = self.keys
        self.keys = Keys()
        self.run("radosgw-admin", "key", "create", USER, *self.key_options())
        self.run("radosgw-admin", "key", "rm", USER, f"--access-key={former.access}")

    def key_options(self) -> list[str]:
        return [f"--access-key={self.keys.access}", f"--secret-key={self.keys.secret}"]

    def create_bucket(self) -> bool:
        for daemon in self.daemons:
            daemon.running()
        with contextlib.suppress(botocore.exceptions.BotoCoreError):
            return bool(self.client().create_bucket(Bucket=BUCKET))
        return False

    def start_daemon(self, name: str, *arguments: str) -> None:
        daemon = Process(name, self.programs / name, self.folder)
        daemon.arguments = ["-d", *arguments]
        daemon.settings = self.settings
        daemon.start()
        self.daemons.append(daemon)

    def run(self, name: str, *arguments: str) -> None:
        command = [str(self.programs / name), *arguments]
        result = subprocess.run(command, cwd=self.folder, env=self.settings, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        assert result.returncode == 0, f"{name} has failed: {result.stderr}"
