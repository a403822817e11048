"""The S3 server of a region. Its cluster has the key of the administrator; other keys work only on this server, and are counted."""

import base64
import collections
import contextlib
import hashlib
import itertools
import os
import pathlib
import re
import signal
import socketserver
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import pyarrow.fs
import pyarrow.parquet
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.network import Loopback
from harness.servers import Cluster
from harness.waiting import DEADLINE_SECONDS, wait_for

READING = {"s3:GetLifecycleConfiguration", "s3:GetObject", "s3:ListBucket"}
# Otherwise, the S3 client may search the network for a region.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


class Bucket:
    def __init__(self, name: str, programs: pathlib.Path, stack: contextlib.ExitStack, options: Sequence[str] = ()) -> None:
        self.name = name
        # Each key may read everything, and change the objects with these prefixes.
        roles = {"reader": (), "fencer": (f"{name}/cluster/fence.json",), "writer": (f"{name}/",), "drill": ("drill/",)}
        self.keys = {f"{name}-{role}": prefixes for role, prefixes in roles.items()}
        self.requests: collections.Counter[str] = collections.Counter()
        self.refused: list[str] = []
        self.lock = threading.Lock()
        # A cluster without servers, which owns the store and its log.
        self.host = stack.enter_context(Cluster(programs, programs / "carnax-s3-test-server", Loopback(), frontends=0, nodes=0))
        self.settings = self.host.start_store([*options, "--authorizer", self.start_authorizer(stack)])
        # Tables have absolute paths. With the same prefix in both regions, a path that is not translated would work.
        self.url = self.settings["CARNAX_OBJECT_STORE"] = f"{self.settings['CARNAX_OBJECT_STORE']}/{name}"
        self.endpoint, self.secret = self.settings["AWS_ENDPOINT_URL_S3"], self.settings["AWS_SECRET_ACCESS_KEY"]
        # Otherwise, wake-ups would be sent to Amazon SQS, whatever the URL of their queue.
        self.settings["AWS_ENDPOINT_URL_SQS"] = self.endpoint
        login = {"access_key": self.settings["AWS_ACCESS_KEY_ID"], "secret_key": self.secret, "region": self.settings["AWS_REGION"]}
        self.files = pyarrow.fs.S3FileSystem(endpoint_override=self.endpoint, **login)

    def start_authorizer(self, stack: contextlib.ExitStack) -> str:
        allows = self.allows

        class Question(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(ConnectionError):
                    fields = dict(urllib.parse.parse_qsl(self.rfile.readline().decode().strip()))
                    self.wfile.write(b"allow\n" if fields and allows(fields["key"], fields["action"], fields["resource"]) else b"deny\n")

        class Authorizer(socketserver.TCPServer):
            request_queue_size = 1_024

        server = stack.enter_context(Authorizer(("127.0.0.1", 0), Question))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        return f"127.0.0.1:{server.server_address[1]}"

    def allows(self, key: str, action: str, resource: str) -> bool:
        is_allowed = key in self.keys and (action in READING or resource.partition("/")[2].startswith(self.keys[key]))
        with self.lock:
            self.requests[action] += 1
            if not is_allowed:
                self.refused.append(f"{key}: {action} on {resource} in {self.name}")
        return is_allowed

    def take_requests(self) -> collections.Counter[str]:
        """The requests with `keys` since the previous call. Each object of a deletion counts."""
        with self.lock:
            requests, self.requests = self.requests, collections.Counter()
        return requests

    def login(self, role: str) -> dict[str, str]:
        return self.settings | {"AWS_ACCESS_KEY_ID": f"{self.name}-{role}", "AWS_EC2_METADATA_DISABLED": "true"}

    @contextlib.contextmanager
    def cut_off(self) -> Iterator[None]:
        """Requests get no response."""
        self.host.store.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.host.store.signal(signal.SIGCONT)

    @contextlib.contextmanager
    def rolled_back(self) -> Iterator[None]:
        """Undoes all changes to the objects. No program may write at the end."""

        def contents() -> dict[str, bytes]:
            return {path: self.files.open_input_stream(path, compression=None).read() for path in self.sizes()}

        # A read fails if its object is replaced or deleted meanwhile.
        before = wait_for("copy of the bucket", contents)
        yield
        after = self.sizes()
        if added := "".join(f"<Object><Key>{path.partition('/')[2]}</Key></Object>" for path in after.keys() - before.keys()):
            self.change("POST", f"{self.url.split('/')[2]}?delete", f"<Delete>{added}</Delete>".encode())
        for path, content in before.items():
            if path not in after or path.endswith(".json"):
                self.write(path, content)

    def write(self, path: str, content: bytes) -> None:
        self.change("PUT", path, content)

    def change(self, method: str, path: str, content: bytes = b"") -> None:
        """PyArrow uploads in parts and deletes single objects, and the server supports neither."""
        checksum = base64.b64encode(hashlib.md5(content).digest()).decode()
        request = AWSRequest(method, f"{self.endpoint}/{path}", {"Content-MD5": checksum, "Content-Type": "application/octet-stream"}, content)
        S3SigV4Auth(Credentials(self.settings["AWS_ACCESS_KEY_ID"], self.secret), "s3", self.settings["AWS_REGION"]).add_auth(request)
        signed = urllib.request.Request(request.url, content, dict(request.headers), method=method)
        self.host.store.opener.open(signed, timeout=DEADLINE_SECONDS).close()

    def sizes(self) -> dict[str, int]:
        """Of all objects, also outside the prefix."""
        entries = self.files.get_file_info(pyarrow.fs.FileSelector(self.url.split("/")[2], recursive=True))
        return {entry.path: entry.size for entry in entries if entry.is_file}

    def read(self, path: str) -> bytes:
        """The bytes of an object. Those of a data file are followed by its decoded rows."""
        content: bytes = self.files.open_input_stream(path, compression=None).read()
        if path.endswith(".parquet"):
            content += repr(pyarrow.parquet.ParquetFile(pyarrow.BufferReader(content)).read().to_pylist()).encode()
        return content

    def search(self, text: str, folder: str = "") -> list[str]:
        """The objects that contain a text."""

        def contains(path: str) -> bool:
            def read() -> list[bytes]:
                with contextlib.suppress(FileNotFoundError):
                    return [self.read(path)]
                return [b""]

            # A read fails if its object is replaced or deleted meanwhile.
            return text.encode() in wait_for(f"read of {path}", read)[0]

        paths = [path for path in self.sizes() if folder in path]
        with ThreadPoolExecutor(8) as pool:
            return list(itertools.compress(paths, pool.map(contains, paths)))

    def wait_until_without(self, text: str, seconds: float) -> None:
        """A search is expensive, so it is repeated only when the objects that it has found are gone."""
        end = time.monotonic() + seconds
        while found := self.search(text):
            while True:
                assert time.monotonic() < end, f"{text} is still in {self.search(text)}"
                time.sleep(2)
                if not self.sizes().keys() & found:
                    break

    def first_archived_index(self) -> int:
        return min((int(first[1]) for path in self.sizes() if (first := re.search(r"/archive/(\d+)-", path))), default=0)
