"""Runs the sh blocks that need `carnax dev` and some preparation: `fragments.py FOLDER_OF_CARNAX CASE...`.

A case creates what the text around a block assumes, runs the block from its page, and checks its effect. Only example addresses and placeholders are
replaced. SQS and Glue are those of moto. The case `glue` needs the AWS command line.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import tempfile
import time
import zipfile
from collections.abc import Callable
from typing import Any

import botocore.config
import botocore.session

from harness import moto_glue, terminal
from harness.network import Loopback
from harness.page import ROOT, block
from harness.servers import Cluster
from harness.waiting import wait_for
from main import HTTP, WEB, Reader, wait_for_url

REGION = "eu-west-1"
SQS = "https://sqs.eu-west-1.amazonaws.com"
NPM_SECONDS = 600


def start_dev(reader: Reader, command: str = "carnax dev") -> None:
    reader.start(command)
    wait_for_url(f"{reader.environment['CARNAX_ENDPOINT']}/readyz")


def another(reader: Reader) -> Reader:
    """It has its own folder and ports."""
    return Reader(reader.programs, pathlib.Path(tempfile.mkdtemp(dir=reader.folder)), reader.cleanup)


def query(reader: Reader, command: str) -> Any:
    return json.loads(reader.run_block(f"carnax --output json {command} 2>/dev/null"))


def export(reader: Reader, topic: str) -> None:
    """The request with which an engine begins a query."""
    wait_for_url(f"{reader.environment['CARNAX_ENDPOINT']}/iceberg/v1/namespaces/topics/tables/{topic}")


def start_bucket(reader: Reader) -> str:
    """Returns its URL."""
    owner = reader.cleanup.enter_context(Cluster(reader.programs, reader.programs / "carnax-s3-test-server", Loopback(), frontends=0, nodes=0))
    reader.environment |= owner.start_store([])
    return reader.environment.pop("CARNAX_OBJECT_STORE")


def start_moto(reader: Reader, service: str) -> Any:
    """Returns a client."""
    endpoint = reader.cleanup.enter_context(moto_glue.running(REGION, "unused")).meta.endpoint_url
    login = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    reader.environment = login | reader.environment | {"AWS_REGION": REGION, f"AWS_ENDPOINT_URL_{service.upper()}": endpoint}
    options = {name.lower(): value for name, value in login.items()}
    return botocore.session.Session().create_client(service, REGION, endpoint_url=endpoint, config=botocore.config.Config(proxies={}), **options)


def receive(sqs: Any, queue: str) -> str:
    messages = wait_for(f"a message in {queue}", lambda: sqs.receive_message(QueueUrl=queue).get("Messages"))
    return str(messages[0]["Body"])


def follow_settings(reader: Reader) -> None:
    start_dev(reader)
    reader.run_block(block("concepts.md#Small appends"))
    assert query(reader, "topic describe orders")["config"]["append.durability"] == "quorum"

    pause = f"delete.paused.until.ms={int(time.time() + 3600) * 1000}"
    assert pause in reader.run_block(f"carnax cluster settings {pause}")
    reader.run_block(block("operate/clocks.md#A local folder"))
    assert "delete.paused.until.ms=0\n" in reader.run_block("carnax cluster settings")


def follow_permissions(reader: Reader) -> None:
    start_dev(reader)
    reader.environment["CARNAX_TOKEN"] = query(reader, "token create --grant admin")["token"]
    reader.run_block(block("security/iam.md#IAM callers"))
    role = "arn:aws:iam::123456789012:role/billing"
    assert reader.run_block(f"carnax acl explain User:{role} Write topic/orders").startswith("allowed")
    user = query(reader, "user list")
    assert user["name"] == role and user["quotas"] == {"produce_requests_per_second": 100}, user

    (token,) = re.findall(r"^carnax_\w+$", reader.run_block(block("moving/mirrormaker.md#Configuration")), re.MULTILINE)
    reader.environment["CARNAX_TOKEN"] = token
    reader.run_block("carnax topic create heartbeats; echo copied | carnax produce heartbeats")
    assert "copied\n" in reader.run_block("carnax consume heartbeats --group billing --from earliest --until-end")


def follow_jobs(reader: Reader) -> None:
    start_dev(reader)
    reader.run_block("carnax topic create results; carnax queue create work --partitions 1; printf '%s\\n' first second | carnax produce work")
    places = {"RECEIPT": query(reader, "queue receive work --max 1")["receipt"], HTTP: str(reader.ports[HTTP])}
    reader.run_block(block("queues/workers.md#Exactly-once results", places))
    assert reader.run_block("carnax consume results") == "done\n"
    assert query(reader, "queue describe work")["totals"]["acknowledged"] == 1

    reader.run_block(f"carnax queue settle work --reject {query(reader, 'queue receive work')['receipt']} --error 'no such mailbox'")
    assert "no such mailbox" in reader.run_block(block("operate/runbooks.md#Dead jobs", {"QUEUE": "work"}))
    assert query(reader, "queue describe work")["counts"]["dead"] == 0 and query(reader, "queue receive work")["value"] == "second"


def follow_columns(reader: Reader) -> None:
    def types(topic: str) -> dict[str, str]:
        return {column["name"]: column["type"] for column in query(reader, f"table describe {topic}")["columns"]}

    start_dev(reader)
    reader.run_block("for topic in orders flights; do carnax topic create $topic --config table.mode=columns; done")
    reader.run_block(block("tables/columns.md#Declaring a type"))
    order = {"price": 12.5, "zip": 1067, "paid": 1767225600000, "customer": {"born": "1990-01-02"}}
    # Only a schema makes a struct of the customer.
    schema = {"type": "object", "properties": {"customer": {"type": "object", "properties": {"born": {"type": "string"}}}}}
    (reader.folder / "order.json").write_text(json.dumps(schema))
    reader.run_block(f"carnax schema register orders-value order.json; echo '{json.dumps(order)}' | carnax produce orders")
    export(reader, "orders")
    orders = types("orders")
    assert [orders["price"], orders["zip"], orders["paid"]] == ["decimal(12, 2)", "string", "timestamptz"] and "date" in orders["customer"], orders

    reader.run_block(f"carnax produce flights --file {ROOT}/cli/samples/flights.ndjson")
    export(reader, "flights")
    assert types("flights")["flight"] == "long"
    reader.run_block(block("tables/columns.md#Rewrites and partitions"))
    assert types("flights")["flight"] == "string" and query(reader, "table describe flights")["rows"] == 2000


def follow_imports(reader: Reader) -> None:
    """The other registry is that of a second server, whose password is a token."""
    old = another(reader)
    start_dev(old)
    start_dev(reader)
    old.run_block("""echo '"string"' >note.avsc; echo '"long"' >count.avsc""")
    old.run_block("carnax schema register notes-value note.avsc; carnax schema register counts-value count.avsc")
    token = old.environment["CARNAX_TOKEN"] = query(old, "token create --grant admin")["token"]

    places = {"https://registry.example.com": f"{old.environment['CARNAX_ENDPOINT']}/registry", "password": token}
    reader.run_block(block("schemas/using.md#Moving from another registry", places))
    assert reader.run_block("carnax schema list") == old.run_block("carnax schema list")

    old.run_block("carnax topic create orders; echo first | carnax produce orders; carnax consume orders --group billing --until-end")
    old.run_block("echo second | carnax produce orders")
    old.run_block(block("operate/clocks.md#Going back to the right time", {"http://new:8080": reader.environment["CARNAX_ENDPOINT"]}))
    assert reader.run_block("carnax consume orders") == "first\nsecond\n"
    assert reader.run_block("carnax consume orders --group billing --until-end 2>/dev/null") == "second\n"


def follow_bucket(reader: Reader) -> None:
    start_dev(reader, block("operate/object-stores.md#A development server on a bucket", {"s3://my-bucket": start_bucket(reader)}))
    reader.run_block("carnax topic create orders; echo hat | carnax produce orders")
    assert reader.run_block("carnax consume orders") == "hat\n"
    assert not list(reader.folder.glob("data/objects/**/*")), "the records are in the folder"


def follow_wake_ups(reader: Reader) -> None:
    sqs = start_moto(reader, "sqs")
    grown, worker = (sqs.create_queue(QueueName=name)["QueueUrl"] for name in ["flights-grown", "carnax-worker"])
    start_dev(reader)
    reader.run_block("carnax topic create flights; carnax topic create jobs; carnax queue create work --topic jobs")

    reader.run_block(block("serverless/wake-ups.md#Starting Lambda functions", {SQS: sqs.meta.endpoint_url}))
    reader.run_block(block("serverless/wake-ups.md#Lambda functions as workers", {SQS: sqs.meta.endpoint_url}))
    reader.run_block("echo one | carnax produce flights; echo one | carnax produce jobs")
    assert json.loads(receive(sqs, grown))["wakeup"] == "count" and json.loads(receive(sqs, worker))["wakeup"] == "work"


def follow_ingest(reader: Reader) -> None:
    sqs = start_moto(reader, "sqs")
    orders, dead = (sqs.create_queue(QueueName=name)["QueueUrl"] for name in ["orders", "orders-dead"])
    cluster = Cluster(reader.programs, reader.programs / "carnax-s3-test-server", Loopback(), frontends=1, has_tokens=False, nodes=1)
    reader.cleanup.enter_context(cluster).start(store_options=cluster.folder_store())
    cluster.carnax("topic", "create", "orders")

    code = block("serverless/sqs.md#Storing SQS messages", {SQS: sqs.meta.endpoint_url})
    cluster.clients.append(terminal.start_block("ingest", code, reader.folder, reader.environment | cluster.settings | {"nodes": cluster.metadata}))
    for body in ['{"customer":"ada"}', "no customer"]:
        sqs.send_message(QueueUrl=orders, MessageBody=body)
    record = wait_for("the record of the message", lambda: cluster.carnax("consume", "orders", "--output", "json"))
    assert json.loads(record)["key"] == "ada" and receive(sqs, dead) == "no customer"


def follow_function(reader: Reader) -> None:
    """The script gets the program of this build instead of compiling it again."""
    reader.environment |= {"PROGRAM": str(reader.programs / "carnax-woken-consumer"), "CARGO_TARGET_DIR": str(reader.folder / "target")}
    (reader.folder / "infra").symlink_to(ROOT / "infra")
    output = reader.run_block(block("serverless/wake-ups.md#Serverless consumers"))
    with zipfile.ZipFile(output.split()[0]) as package:
        assert "bootstrap" in package.namelist() and "carnax-woken-consumer" in output, output


def follow_glue(reader: Reader) -> None:
    """The second server stands for the cluster after a fail-over, which lacks one of the tables."""

    def add_table(server: Reader, topic: str, cleanup: str) -> None:
        server.run_block(f"carnax topic create {topic} --config table.mode=columns --config cleanup.policy={cleanup}")
        server.run_block(f"""echo '{{"id":"1"}}' | carnax produce {topic} --key-field id""")
        export(server, topic)

    def locations() -> dict[str, str]:
        return {entry["Name"]: entry["Parameters"]["metadata_location"] for entry in glue.get_tables(DatabaseName="shop")["TableList"]}

    bucket = start_bucket(reader)
    glue = start_moto(reader, "glue")
    start_dev(reader, f"carnax dev --dir data --object-store {bucket}/former")
    add_table(reader, "flights", "delete")
    add_table(reader, "shop.public.orders", "compact")

    reader.run_block(block("tables/glue.md#Publish"))
    assert locations().keys() == {"flights"}, locations()
    reader.run_block(block("tables/glue.md#Tables with keys"))
    assert locations().keys() == {"flights", "shop_public_orders"}, locations()

    promoted = another(reader)
    promoted.environment = reader.environment | promoted.environment
    start_dev(promoted, f"carnax dev --dir data --object-store {bucket}/promoted")
    add_table(promoted, "flights", "delete")
    promoted.run_block(block("tables/glue.md#Fail-overs and restores", {"s3://former-bucket/log": f"{bucket}/former"}))
    stores = {name: location.partition("/tables/")[0] for name, location in locations().items()}
    assert stores == {"flights": f"{bucket}/promoted", "shop_public_orders": f"{bucket}/former"}, stores


def follow_typescript(reader: Reader) -> None:
    """npm gets the settings of this machine, which name its registry."""
    start_dev(reader)
    folder = shutil.copytree(ROOT / "sdk/typescript", reader.folder / "typescript", ignore=shutil.ignore_patterns("node_modules", "dist"))
    settings = os.environ | {"CARNAX_ENDPOINT": reader.environment["CARNAX_ENDPOINT"], "PORT": str(reader.ports[WEB])}
    chat = terminal.start_block("chat", block("log/typescript.md#TypeScript"), folder, settings)
    reader.cleanup.callback(chat.kill)

    url = f"http://127.0.0.1:{reader.ports[WEB]}"
    wait_for("the start of the example", lambda: chat.running() and url in chat.log.read_text(), NPM_SECONDS)
    wait_for_url(url)


def follow_archive(reader: Reader) -> None:
    """Here, the first argument is the folder with the files of a release."""
    (archive,) = reader.programs.glob("*-linux.tar.gz")
    (reader.folder / archive.name).symlink_to(archive)
    reader.run_block(block("getting-started.md#Install#2", {"x86_64-linux": f"{archive.name.split('-')[-2]}-linux"}))
    assert reader.run_block("command -v carnax").startswith(str(reader.folder))


CASES: dict[str, Callable[[Reader], None]] = {
    "settings": follow_settings,
    "permissions": follow_permissions,
    "jobs": follow_jobs,
    "columns": follow_columns,
    "imports": follow_imports,
    "bucket": follow_bucket,
    "wake-ups": follow_wake_ups,
    "ingest": follow_ingest,
    "function": follow_function,
    "glue": follow_glue,
    "typescript": follow_typescript,
    "archive": follow_archive,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="folder with the programs, such as target/debug")
    parser.add_argument("cases", nargs="+", choices=CASES)
    arguments = parser.parse_args()

    for case in arguments.cases:
        folder = pathlib.Path(tempfile.mkdtemp(prefix="carnax-task-"))
        print(f"{case}: running in {folder}", flush=True)
        with contextlib.ExitStack() as cleanup:
            CASES[case](Reader(arguments.programs.resolve(), folder, cleanup))
        shutil.rmtree(folder, ignore_errors=True)
        print(f"{case}: passed")


if __name__ == "__main__":
    main()
