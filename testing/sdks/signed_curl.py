"""Runs the script for signed requests of the serverless tutorial against a gateway that checks signatures, which LocalStack does not."""

import pathlib
import re
import subprocess

from gateway import credentials
from harness.waiting import DEADLINE_SECONDS
from sdk import Sdk
from signing import function_url

TUTORIAL = pathlib.Path(__file__).resolve().parents[2] / "docs/tutorials/serverless.md"


def the_tutorial_signs_with_curl(sdk: Sdk) -> None:
    page = TUTORIAL.read_text()
    (script,) = re.findall(r"`signed_curl`:\s+```sh\n(.*?)```", page, re.DOTALL)
    (sdk.cluster.folder / "signed_curl").write_text(script)
    commands = re.findall(r"^\$ (sh signed_curl .*)", page, re.MULTILINE)
    # The advice of the manual for queries.
    commands.append("sh signed_curl '/v1/topics/orders/records?key=a%20b%2F%C3%BC&max_records=1'")
    for key in ["TEMPORARY", "AKIALASTING"]:
        with function_url(sdk) as gateway:
            # The output of Terraform ends with a slash.
            settings = sdk.settings | credentials(key) | {"AWS_REGION": "eu-west-1", "CARNAX_ENDPOINT": f"{sdk.settings['CARNAX_ENDPOINT']}/"}
            sdk.add("succeed", count=4)
            for command in commands:
                words = ["sh", "-c", re.sub("orders|receipts", sdk.name, command)]
                result = subprocess.run(words, cwd=sdk.cluster.folder, env=settings, capture_output=True, timeout=DEADLINE_SECONDS)
                assert result.returncode == 0, result
            assert [signed[:3] for signed in gateway.signed] == [(key, "eu-west-1", "lambda")] * 3 and not gateway.unsigned, gateway.signed
