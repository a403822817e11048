"""Runs the commands of docs/serverless/signing.md through a gateway that checks signatures: `signing_page.py PROGRAMS`.

The credentials are only in a profile. The last block needs version 2 of the AWS command line.
"""

import os
import pathlib
import re
import sys

from gateway import Gateway, credentials
from harness import terminal
from harness.page import ROOT, File, block, parse
from harness.servers import on_folder
from harness.waiting import wait_for

FUNCTION_URL = "https://ID.lambda-url.eu-central-1.on.aws"
PROXY = "127.0.0.1:8090"


def write_files(home: pathlib.Path) -> None:
    (home / ".aws").mkdir()
    (home / ".aws/credentials").write_text("[default]\n" + "".join(f"{name.lower()} = {value}\n" for name, value in credentials("KEY").items()))
    for step in parse((ROOT / "docs/tutorials/serverless.md").read_text()):
        if isinstance(step, File):
            (home / step.name).write_text(step.text)


def main(programs: pathlib.Path) -> None:
    with on_folder(programs, 1) as cluster, Gateway(cluster.frontends[0].http_address) as gateway:
        cluster.carnax("topic", "create", "orders")
        write_files(cluster.folder)
        environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(cluster.folder), "AWS_EC2_METADATA_DISABLED": "true"}
        places = {FUNCTION_URL: f"http://id.lambda-url.eu-central-1.localhost:{gateway.server_port}"}

        def list_topics(code: str) -> None:
            gateway.signed.clear()
            output = terminal.run_block(code, cluster.folder, dict(environment))
            assert "orders" in output and not gateway.unsigned, output
            assert {signed[:3] for signed in gateway.signed} == {("KEY", "eu-central-1", "lambda")}, gateway.signed

        list_topics(block("serverless/signing.md#Signing requests for AWS", places))
        list_topics(block("serverless/signing.md#curl", places))

        start, request = block("serverless/signing.md#The console, curl and query engines", places).splitlines()
        proxy = terminal.start_block("proxy", f"{start} --listen 127.0.0.1:0", cluster.folder, dict(environment))
        cluster.clients.append(proxy)
        address = wait_for("the start of the proxy", lambda: re.search(r"http://(\S+)/console", proxy.log.read_text()))[1]
        assert PROXY in request, request
        list_topics(request.replace(PROXY, address))
    print("The commands of the page work.")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
