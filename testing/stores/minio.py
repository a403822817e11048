"""MinIO on a file system in memory, whose size can change. Needs root."""

import contextlib
import pathlib
import subprocess

import botocore.exceptions

from harness.process import Process
from harness.waiting import wait_for
from s3_server import BUCKET, Keys, S3Server


class Minio(S3Server):
    def __init__(self, folder: pathlib.Path, installation: pathlib.Path) -> None:
        super().__init__(folder)
        self.disk = folder / "disk"
        # Its mount namespace keeps the file system while MinIO restarts.
        self.holder = Process("disk", pathlib.Path("unshare"), folder)
        self.server = Process("minio", installation / "bin/minio", folder)

    def start(self) -> None:
        self.disk.mkdir()
        self.holder.arguments = ["--mount", "sh", "-c", 'mount -t tmpfs -o size=1g tmpfs "$0" && echo mounted && exec sleep infinity', str(self.disk)]
        self.holder.start()
        wait_for("disk of MinIO", lambda: self.holder.running() and "mounted" in self.holder.log.read_text())

        self.server.prefix = ["nsenter", "--mount", f"--target={self.holder.running().pid}"]
        self.server.arguments = ["server", "--address", f"127.0.0.1:{self.port}", str(self.disk)]
        self.serve()
        self.client().create_bucket(Bucket=BUCKET)

    def kill(self) -> None:
        self.server.kill()
        self.holder.kill()

    def limit(self, free_bytes: int) -> None:
        used = subprocess.check_output([*self.server.prefix, "df", "--output=used", "--block-size=1", self.disk]).split()[-1]
        subprocess.run([*self.server.prefix, "mount", "-o", f"remount,size={int(used) + free_bytes}", self.disk], check=True)

    def replace_keys(self) -> None:
        self.server.kill()
        self.keys = Keys()
        self.serve()

    def serve(self) -> None:
        def responds() -> bool:
            self.server.running()
            with contextlib.suppress(botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
                return bool(self.client().list_buckets())
            return False

        self.server.settings = {"HOME": str(self.folder), "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        # By default, deleted objects keep their space for up to five minutes.
        self.server.settings["MINIO_API_DELETE_CLEANUP_INTERVAL"] = "1s"
        self.server.settings |= {"MINIO_ROOT_USER": self.keys.access, "MINIO_ROOT_PASSWORD": self.keys.secret}
        self.server.start()
        wait_for("start of MinIO", responds)
