"""The bucket of a cluster, through AWS's library."""

import base64
import hashlib
from typing import Any

import botocore.config
import botocore.session

from harness.servers import Cluster
from templates import BUCKET, REGION


class Bucket:
    """Uses the access key of a role, or else that of the administrator."""

    def __init__(self, cluster: Cluster, role: str | None = None) -> None:
        settings = cluster.settings
        login = {"aws_access_key_id": role or settings["AWS_ACCESS_KEY_ID"], "aws_secret_access_key": settings["AWS_SECRET_ACCESS_KEY"]}
        config = botocore.config.Config(proxies={}, request_checksum_calculation="when_required")
        self.client = botocore.session.Session().create_client("s3", REGION, endpoint_url=settings["AWS_ENDPOINT_URL_S3"], config=config, **login)
        self.client.meta.events.register("before-sign.s3.DeleteObjects", add_content_md5)

    def keys(self, prefix: str = "") -> list[str]:
        page = self.client.list_objects_v2(Bucket=BUCKET, Prefix=prefix)
        assert not page["IsTruncated"]
        return [entry["Key"] for entry in page.get("Contents", [])]

    def get(self, key: str) -> bytes:
        return bytes(self.client.get_object(Bucket=BUCKET, Key=key)["Body"].read())

    def head(self, key: str) -> None:
        self.client.head_object(Bucket=BUCKET, Key=key)

    def put(self, key: str, content: bytes = b"", **conditions: str) -> None:
        self.client.put_object(Bucket=BUCKET, Key=key, Body=content, **conditions)

    def delete(self, *keys: str) -> list[str]:
        """Returns the keys that were refused."""
        response = self.client.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys]})
        return [error["Key"] for error in response.get("Errors", [])]


def add_content_md5(request: Any, **_: object) -> None:
    request.headers["Content-MD5"] = base64.b64encode(hashlib.md5(request.body).digest()).decode()
