"""What the tests need of a real S3 server."""

import abc
import dataclasses
import pathlib
import secrets
from typing import Any

import botocore.config
import botocore.session

from harness.ports import free_port

BUCKET = "carnax"


@dataclasses.dataclass(frozen=True)
class Keys:
    access: str = dataclasses.field(default_factory=lambda: secrets.token_hex(8))
    secret: str = dataclasses.field(default_factory=lambda: secrets.token_hex(16))


class S3Server(abc.ABC):
    """A server on loopback, with its data and logs in a folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.port = free_port()
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self.keys = Keys()

    @abc.abstractmethod
    def start(self) -> None:
        """Returns when the empty bucket exists."""

    @abc.abstractmethod
    def kill(self) -> None:
        """Ends all processes that have started."""

    @abc.abstractmethod
    def limit(self, free_bytes: int) -> None:
        """Makes the server refuse writes after about this many further bytes."""

    @abc.abstractmethod
    def replace_keys(self) -> None:
        """Changes `keys`. The server refuses the former ones when this returns."""

    def variables(self, bucket: str = BUCKET) -> dict[str, str]:
        """The settings of Carnax. The keys are in the file that `write_keys` writes."""
        return {
            "CARNAX_OBJECT_STORE": f"s3://{bucket}/prod",
            "CARNAX_S3_PATH_STYLE": "true",
            "AWS_ENDPOINT_URL_S3": self.endpoint,
            "AWS_SHARED_CREDENTIALS_FILE": str(self.folder / "credentials"),
            "AWS_EC2_METADATA_DISABLED": "true",
            "HOME": str(self.folder),
        }

    def write_keys(self) -> None:
        new = self.folder / "credentials.new"
        new.write_text(f"[default]\naws_access_key_id={self.keys.access}\naws_secret_access_key={self.keys.secret}\n")
        new.replace(self.folder / "credentials")

    def set_versioning(self, status: str) -> None:
        self.client().put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": status})

    def client(self) -> Any:
        config = botocore.config.Config(proxies={}, retries={"total_max_attempts": 1}, request_checksum_calculation="when_required")
        session = botocore.session.Session()
        session.set_credentials(self.keys.access, self.keys.secret)
        return session.create_client("s3", region_name="us-east-1", endpoint_url=self.endpoint, config=config)

    def stored_bytes(self) -> int:
        pages = self.client().get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        return sum(stored["Size"] for page in pages for stored in page.get("Contents", []))
