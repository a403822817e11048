"""S3 buckets on loopback. Table files contain the URL of their bucket, so a folder would put a path of this machine into a sample."""

import contextlib
import logging
import pathlib
import re
import threading
from collections.abc import Iterator
from wsgiref.types import StartResponse, WSGIEnvironment

import botocore.config
import botocore.session
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server

REGION = "us-east-1"
# The emulator accepts all credentials.
CREDENTIAL = "sample"


class Bucket:
    def __init__(self, endpoint: str, name: str) -> None:
        self.name = name
        self.url = f"s3://{name}"
        self.variables = {
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": CREDENTIAL,
            "AWS_SECRET_ACCESS_KEY": CREDENTIAL,
            "AWS_EC2_METADATA_DISABLED": "true",
            "CARNAX_OBJECT_STORE": self.url,
            "CARNAX_S3_PATH_STYLE": "true",
        }

        login = {"aws_access_key_id": CREDENTIAL, "aws_secret_access_key": CREDENTIAL}
        config = botocore.config.Config(proxies={})
        self.client = botocore.session.Session().create_client("s3", REGION, endpoint_url=endpoint, config=config, **login)
        self.client.create_bucket(Bucket=name)

    def keys(self) -> list[str]:
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def last_index(self, folder: str) -> int:
        """The last log entry in the folder `archive` or `snapshots` of any incarnation, or 0."""
        matches = (re.fullmatch(rf"\d+/{folder}/(?:\d+-)?(\d+)", key) for key in self.keys())
        return max((int(match[1]) for match in matches if match), default=0)

    def download(self, folder: pathlib.Path, pattern: str = "") -> None:
        """Copies the objects whose keys match, except those that are deleted meanwhile."""
        for key in filter(re.compile(pattern).match, self.keys()):
            with contextlib.suppress(self.client.exceptions.NoSuchKey):
                content = self.client.get_object(Bucket=self.name, Key=key)["Body"].read()
                (folder / key).parent.mkdir(parents=True, exist_ok=True)
                (folder / key).write_bytes(content)


@contextlib.contextmanager
def running_store() -> Iterator[str]:
    """Yields the endpoint of an emulator of S3."""
    emulator = DomainDispatcherApplication(create_backend_app)
    lock = threading.Lock()

    # The conditional writes of the emulator are not atomic by themselves.
    def serve(environment: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        with lock:
            return list(emulator(environment, start_response))

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = make_server("127.0.0.1", 0, serve, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield f"http://127.0.0.1:{server.port}"
    finally:
        server.shutdown()
