"""The console sends what was confirmed, says what has happened, and does not present old or partial data as the whole."""

import json
import pathlib
import time

from confluent_kafka import Producer

import layout
from access import acl
from harness.servers import TOKEN, Server
from jobs import Queue
from page import ENTER, Page
from stock import LOGIN

FLIGHTS = pathlib.Path(__file__).parents[2] / "cli/samples/flights.ndjson"
# Keeps an exported file instead of saving it.
EXPORT = """
    HTMLAnchorElement.prototype.click = () => {};
    let file;
    URL.createObjectURL = (blob) => void (file = blob);
    [...document.querySelectorAll("button")].find((it) => it.textContent === "Export NDJSON").click();
    return file.text();
"""
CENTER = """
    const { x, y, width, height } = document.querySelector(arguments[0]).getBoundingClientRect();
    return { x: x + width / 2, y: y + height / 2 };
"""
PLACES = "return [...document.querySelectorAll(arguments[0])].map((it) => it.getBoundingClientRect().top + scrollY)"
# Notes the pauses that the page asks for, and shortens them.
WATCH_PAUSES = """
    const start = (window.startTimer = window.setTimeout);
    window.pauses = [];
    window.setTimeout = (task, millis, ...rest) => (rest.length > 0 ? start(task, millis, ...rest) : (pauses.push(millis), start(task, 20)));
"""
FREEZE = """
    const send = window.fetch;
    const { promise, resolve } = Promise.withResolvers();
    window.thaw = resolve;
    window.fetch = (...request) => promise.then(() => send(...request));
"""
OPEN_QUESTION = """
    [...document.querySelectorAll("main button")].find((it) => it.textContent === "Delete the topic").click();
    return document.querySelector("dialog form > button").disabled;
"""


def run(server: Server, page: Page) -> None:
    create_twice(server, page)
    delete_and_undo(server, page)
    follow_a_topic_that_comes_back(server, page)
    undelete_under_another_name(server, page)
    search_flights(server, page)
    search_behind_a_transaction(server, page)
    pause_with_double_click(page)
    keep_rows_in_place(Queue(server, "mail"), page)
    reset_while_records_arrive(server, page)
    preview_waiting_records(server, page)
    spare_the_successor_of_a_table(server, page)
    register_schema(page)
    repeat_changes_of_access(server, page)
    create_administrator(server, page)
    hide_from_restricted_token(server, page)
    recover_from_outage(page)
    wait_for_a_frozen_server(page)


def look(page: Page, name: str) -> None:
    """Only on request: the part `layout` checks the pages."""
    if page.pictures:
        layout.check_look(page, name)


def append(server: Server, topic: str, values: list[str]) -> None:
    server.call("POST", f"/v1/topics/{topic}/records", {"records": [{"value": value} for value in values]})


def names(server: Server, kind: str = "topics") -> list[str]:
    return [topic["name"] for topic in server.call("GET", f"/v1/{kind}")["topics"]]


def create_twice(server: Server, page: Page) -> None:
    page.open("topics")
    for result in ["The topic orders was created.", "The topic orders already exists. Nothing was changed."]:
        page.type_into("Name", "orders")
        page.press_on("Create the topic")
        page.expect(".outcome p", result)
    page.expect_column("Topic", "orders")
    look(page, "topic exists")

    page.fill({"Name": "x" * 250})
    assert page.run("return arguments[0].validationMessage", page.find("Name", "input")) == "Too long: 250 bytes, limit 249."


def delete_topic(page: Page, period: str) -> None:
    page.open("topics/orders")
    page.find("Delete the topic", "button")
    assert page.run(OPEN_QUESTION), "the deletion can be confirmed before its consequences are shown"
    page.expect("#undelete-period", period)
    page.expect_part(".removal", "This removes")
    look(page, "delete topic")
    page.type_into("Name of the topic", "orders")
    page.press_on("Delete the topic and its records")


def delete_and_undo(server: Server, page: Page) -> None:
    append(server, "orders", ["2 shirts"])
    server.call("PATCH", "/v1/cluster/settings", {"settings": {"topic.undelete.ms": 5_400_000}})
    delete_topic(page, "You can undelete it for 1 h 30 min.")
    page.expect_part(".success", "The topic orders was deleted. You can undelete it until ")
    assert names(server) == []
    look(page, "undo")
    page.press_on("Undo")
    page.expect("h1, .success", "Topic orders", "The topic orders is back.")
    page.expect("dl > :first-child dd", "1")


def follow_a_topic_that_comes_back(server: Server, page: Page) -> None:
    topic_id = server.call("GET", "/v1/topics/orders")["topic_id"]
    server.call("DELETE", "/v1/topics/orders")
    page.expect_part(".problem", "does not exist")
    server.call("POST", f"/v1/deleted-topics/orders/{topic_id}/undelete", {})
    page.expect(".problem")


def undelete_under_another_name(server: Server, page: Page) -> None:
    delete_topic(page, "You can undelete it for 1 h 30 min.")
    page.expect_part(".success", "was deleted")
    server.call("PUT", "/v1/topics/orders", {})
    page.press_on("Undo")
    page.expect("dialog .notice", "Another topic has this name now.")
    look(page, "name taken")
    page.press_on("Close")
    page.expect(".outcome button:focus", "Undo")

    page.press_on("Deleted topics")
    (deleted,) = server.call("GET", "/v1/deleted-topics")["topics"]
    # The browser is five and a half hours ahead.
    page.expect_part("[data-title=Expires]", time.strftime("%F %T +05:30", time.gmtime(deleted["expires"] // 1_000 + 19_800)))
    look(page, "deleted topics")
    page.press_on("Undelete orders")
    page.type_into("Name after the undeletion", "orders-before")
    page.press_on("Undelete the topic")
    page.expect(".success", "The topic orders-before is back.")
    assert (names(server), names(server, "deleted-topics")) == (["orders", "orders-before"], [])

    server.call("PATCH", "/v1/cluster/settings", {"settings": {"topic.undelete.ms": 0}})
    delete_topic(page, "This cannot be undone: topic.undelete.ms is 0 in this cluster.")
    page.expect(".success", "The topic orders was deleted. It cannot be undeleted.")

    # The dialog is about the topic that the page has shown, and not about its successor.
    page.open("topics/orders-before")
    page.click("Delete the topic")
    server.call("DELETE", "/v1/topics/orders-before")
    server.call("PUT", "/v1/topics/orders-before", {})
    page.fill({"Name of the topic": "orders-before"})
    page.click("Delete the topic and its records")
    page.expect_part("dialog .problem", "Error")
    assert names(server) == ["orders-before"]


def search_flights(server: Server, page: Page) -> None:
    lines = FLIGHTS.read_text().splitlines()
    server.call("PUT", "/v1/topics/flights", {})
    append(server, "flights", lines)
    page.open("topics/flights/records?from=earliest")

    def search(text: str) -> None:
        page.type_into("Fields and headers", text)
        page.press_on("Show")

    search("dep_delay>=60 && origin='JFK'")
    page.expect(".state", "Search finished. 33 matches in 2,000 records, 100 % searched. The list and the export have every match.")
    search("origin=JFK or origin=LGA")
    page.expect_part(".problem", "invalid filter at character 12: ")
    page.expect(".state, .records tbody tr")
    look(page, "invalid filter")
    search("orign=JFK")
    page.expect(".remarks", "No record has the field orign.")

    from_jfk = [line for line in lines if json.loads(line)["origin"] == "JFK"]
    summary = f"Search finished. {len(from_jfk)} matches in 2,000 records, 100 % searched."
    search("origin=JFK")
    page.expect(".state", f"{summary} The list has matches 1 to 500, and the export has all {len(from_jfk)}.")
    page.press_on("Next matches")
    page.expect(".state", f"{summary} The list has matches 501 to {len(from_jfk)}, and the export has all {len(from_jfk)}.")
    assert len(page.texts(".records tbody tr")) == len(from_jfk) - 500
    assert [json.loads(line)["value"] for line in page.run(EXPORT).splitlines()] == from_jfk
    look(page, "search")


def search_behind_a_transaction(server: Server, page: Page) -> None:
    server.call("PUT", "/v1/topics/withheld", {})
    producer = Producer({"bootstrap.servers": server.kafka_address, "transactional.id": "withheld", **LOGIN, "log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("withheld", b"{}")
    producer.flush()

    page.open("topics/withheld/records?from=earliest&value=a")
    page.expect_part(".remarks", "The search ends at an open transaction")
    producer.abort_transaction()


def pause_with_double_click(page: Page) -> None:
    def click(selector: str, times: int) -> None:
        place = page.run(CENTER, selector)
        for count in range(1, times + 1):
            for kind in ["mousePressed", "mouseReleased"]:
                page.devtools("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, **place)

    page.open("topics/flights/records")
    page.expect(".state", "Live. 20 records.")
    click("[data-key=p]", 2)
    page.expect(".state", "Paused. 20 records.")

    # A label causes a second click, on its field, which must not be ignored.
    click(".list-tools label", 1)
    page.expect_part(".records th", "dep_delay")


def keep_rows_in_place(queue: Queue, page: Page) -> None:
    ids = queue.append("a", "b", "c")
    queue.kill(3)
    # The redriven job then causes a warning.
    queue.server.call("POST", f"{queue.path}/pause", {})
    page.open(f"queues/{queue.name}/messages?state=dead")
    page.expect_column("Key", "a", "b", "c")
    page.expect_part(".age", "As of ")
    page.click(f"Select {ids[1]}")
    before = page.run(PLACES, ".jobs tbody tr")
    page.press_on(f"Redrive {ids[2]}")
    page.expect(".success", "1 job was sent back.")
    page.expect(".warning:not(.unused)", "1 job is waiting, but the queue is paused.")
    assert page.run(PLACES, ".jobs tbody tr") == before[:2]
    assert len(page.texts(".jobs tbody :checked")) == 1
    look(page, "redriven")

    queue.server.call("POST", f"{queue.path}/discard", {"ids": ids[:1]})
    page.press_on(f"Redrive {ids[0]}")
    page.expect(".outcome .notice p", "The job was not sent back.")
    assert queue.states(*ids) == ["discarded", "dead", "waiting"]

    page.run("document.querySelector('.age span').textContent = 'earlier'")
    with page.disconnected():
        page.click("Refresh")
        page.expect_part(".scan .problem", "unreachable")
    page.expect(".age span, td[data-title=Key]", "earlier", "b")


def reset_while_records_arrive(server: Server, page: Page) -> None:
    def commit(offset: int) -> None:
        server.call("POST", "/v1/groups/billing/offsets", {"offsets": [{"topic": "flights", "partition": 0, "offset": offset}]})

    def committed() -> int:
        return int(server.call("GET", "/v1/groups/billing/offsets")["offsets"][0]["offset"])

    commit(5)
    page.open("groups/billing")
    page.press_on("Reset the offsets")
    page.fill({"New position": "time"})
    page.set_time("Time", 0)
    page.fill({"New position": "end"})
    page.press_on("Preview")
    page.expect("dialog tbody :is([data-title=Offset], [data-title='New offset'])", "5", "2,000")
    commit(6)
    page.press_on("Reset 1 offset")
    page.expect_part("dialog .problem", "an offset has changed since the preview")
    assert committed() == 6
    look(page, "reset refused")

    page.press_on("Preview")
    page.expect("dialog tbody :is([data-title=Offset], [data-title='New offset'])", "6", "2,000")
    append(server, "flights", ["late"] * 7)
    page.press_on("Reset 1 offset")
    page.expect(".success, #lag", "1 offset was reset.", "7")
    assert committed() == 2_000


def preview_waiting_records(server: Server, page: Page) -> None:
    def enable(values: str) -> None:
        page.open("tables")
        page.press_on("Enable a table")
        page.type_into("Topic", "payments")
        page.fill({"Values": values})
        page.press_on("Enable the table")

    server.call("PUT", "/v1/topics/payments", {})
    enable("a column for each field")
    page.expect("h1", "Table payments")
    append(server, "payments", ['{"amount":12}'])
    page.press_on("Preview rows")
    page.expect("#rows td[data-title=amount]", "12")
    append(server, "payments", ["no JSON"])
    page.click("Only rows with errors")
    page.press_on("Preview rows")
    page.expect("#rows td[data-title=_value]", "no JSON")
    page.expect_part("#rows .hint", "1 row with errors as of ")
    look(page, "preview")

    enable("one column with the bytes")
    page.expect(".outcome p", "The table payments already exists (columns). Nothing was changed.")
    page.open("topics/payments")
    page.click("Edit the configuration")
    page.fill({"table.mode": "raw"})
    page.click("Save")
    page.expect("dialog[open]:last-of-type h2", "Change the mode of the table?")
    page.expect("dialog .subject", "payments: table.mode from columns to raw")
    assert server.call("GET", "/v1/tables/payments")["mode"] == "columns"

    server.call("PATCH", "/v1/topics/payments", {"config": {"table.mode": "off"}})
    append(server, "payments", ["{}"])
    page.open("tables/payments")
    page.click("Preview rows")
    page.expect("#rows .notice", "1 record is not in the table yet, for queries too, because the table is paused.")

    page.open("topics/payments")
    page.click("Edit the configuration")
    page.fill({"table.mode": "raw"})
    page.click("Save")
    page.expect_part("dialog[open]:last-of-type form", "The table is paused. Check that raw was its mode before.")


def spare_the_successor_of_a_table(server: Server, page: Page) -> None:
    page.open("tables/payments")
    page.click("Drop the table")
    page.expect_part(".removal", "This removes")
    server.call("DELETE", "/v1/topics/payments")
    server.call("PUT", "/v1/topics/payments", {"config": {"table.mode": "raw"}})
    page.click("Drop the table")
    page.expect_part("dialog .problem", "another table has the name payments now")
    assert server.call("GET", "/v1/tables/payments")["mode"] == "raw"


def register_schema(page: Page) -> None:
    page.open("schemas")
    page.press_on("Register a schema")
    page.type_into("Subject", "names-value")
    page.type_into("Schema", '"string"')
    for verb in ["is", "already exists as"]:
        page.press_on("Register the schema")
        page.expect(".outcome p", f"The schema {verb} version 1 of names-value.")
        page.expect_column("Subject", "names-value")
    look(page, "schema")

    page.press_on("View the schema")
    page.click("Register a new version")
    page.fill({"Schema": '["null", "string"]'})
    page.click("Register the schema")
    page.expect(".outcome p", "The schema is version 2 of names-value.")
    assert page.run("return [...document.querySelector('select').options].map((it) => it.text)") == ["1", "2"]


def repeat_changes_of_access(server: Server, page: Page) -> None:
    read = acl("User:ann", "allow", "read", "flights")
    server.call("POST", "/v1/acls", {"add": [read]})
    page.open("acls")
    page.click("Add ACLs")
    page.fill({"Principal": "User:ann", "Name": "flights"})
    page.click("read", "Add the ACLs")
    page.expect(".outcome :is(p, li)", "Added 0 ACLs for User:ann.", "Already exists: allow User:ann read on topic flights")
    page.press_on("Delete allow User:ann read on topic flights")
    page.press_on("Delete the ACL")
    page.find("Undo", "button")
    with page.disconnected():
        page.press_on("Undo")
        page.expect_part(".outcome .problem", "unreachable")
    page.press_on("Undo")
    page.expect(".success", "Added 1 ACL for User:ann.")
    assert server.call("GET", "/v1/acls")["acls"] == [read]

    server.call("PUT", "/v1/disabled-principals/User:bob", {"reason": "stolen"})
    page.open("disabled")
    page.click("Disable a principal…")
    page.fill({"Principal": "User:bob"})
    page.click("Disable")
    page.expect(".outcome p", "User:bob is already disabled. Nothing was changed.")
    page.expect_column("Reason", "stolen")


def create_administrator(server: Server, page: Page) -> None:
    """The token from the settings never expires, so the server's list is shown without it."""
    page.run("""
        const send = (window.plainFetch = fetch);
        window.fetch = async (target, options) => {
            if (target !== "v1/tokens" || options.method !== "GET") return send(target, options);
            const { tokens } = await (await send(target, options)).json();
            return Response.json({ tokens: tokens.filter(({ id }) => id !== "ops") });
        };
    """)
    page.open("tokens")
    page.press_on("Create a token")
    page.press_on("Add another permission")
    page.fill({"Resource": "everything (administrator)"})
    page.expect_part("form .notice", "No other administrator's token outlasts this one, which expires in 90 days.")
    look(page, "first administrator")
    page.run("document.querySelector('fieldset button').focus()")
    page.press(ENTER)
    page.press_on("Create the token")
    page.expect_part("dialog .notice", "expires in 90 days")
    # An impatient user's Enter must not close the dialog.
    page.expect_part(".secret:focus", "carnax_")
    page.press_on("Close")
    page.expect_part("main .notice", "The last administrator's token expires at ")
    assert [token["grants"] for token in server.call("GET", "/v1/tokens")["tokens"]] == [[{"operations": ["admin"]}]] * 2

    page.run("window.fetch = plainFetch")
    page.click("Refresh")
    page.expect("main .notice")


def hide_from_restricted_token(server: Server, page: Page) -> None:
    def sign_in(*grants: object) -> None:
        page.sign_in(server.call("POST", "/v1/tokens", {"grants": [{"operations": ["read"], "topics": {"name": "flights"}}, *grants]})["token"])

    sign_in()
    lists = {"topics/flights": "groups", "schemas": "subjects", "deleted-topics": "topics"}
    for address, kind in (lists | {name: name for name in ["groups", "queues", "tables", "transactions"]}).items():
        page.open(address)
        page.expect(".empty", f"Nothing that this token may see. It may not see all {kind}, so there can be some.")

    server.call("DELETE", "/v1/groups/billing")
    sign_in({"operations": ["describe"], "groups": {"prefix": ""}})
    page.open("topics/flights")
    page.expect(".empty", "No group reads this topic.")

    everybody = [acl("User:*", "allow", "describe", "*", resource_type="transactional_id"), acl("User:*", "deny", "all", "hr", resource_type="group")]
    server.call("POST", "/v1/acls", {"add": everybody})
    sign_in({"operations": ["describe"], "groups": {"prefix": ""}})
    page.open("groups")
    page.expect_part(".empty", "It may not see all groups")
    sign_in()
    page.open("transactions")
    page.expect(".empty", "No transaction is open.")
    page.sign_in(TOKEN)


def wait_for_a_frozen_server(page: Page) -> None:
    page.open("queues")
    page.expect_column("Queue", "mail")
    page.click("Create a queue")
    page.fill({"Name": "late", "Topics": "flights"})
    page.run(FREEZE)
    page.click("Create the queue")
    assert page.run("return [...document.querySelectorAll('details input')].every((it) => it.readOnly)")
    page.expect_part(".problem", "The page shows the state of ")

    page.run("thaw()")
    page.expect("h1", "Queue late")


def recover_from_outage(page: Page) -> None:
    page.open("topics/flights/records")
    page.click("Produce a record")
    with page.disconnected():
        page.click("Produce the record")
        page.expect_part(".outcome .problem", "The change may have taken effect.")

    page.open("queues")
    page.expect_column("Queue", "mail")
    with page.disconnected():
        page.expect_part(".problem", "The page shows the state of ")
        page.run(WATCH_PAUSES)
        page.open("")
        page.wait_for("many failed refreshes", lambda: page.run("return pauses.length > 40"))
        assert page.run("window.setTimeout = startTimer; return Math.max(...pauses)") <= 5_000
    page.expect_part(".health", "The cluster is")
