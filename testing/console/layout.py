"""Each page and the main dialogs when empty, full and failing, on a laptop and a phone, in both color schemes. The cluster must be new."""

import shop
from harness.servers import Server
from page import LAPTOP, PHONE, Page

LISTS = ["", "topics", "groups", "queues", "jobs", "tables", "schemas", "transactions", "mirrors", "cluster", "usage", "tokens", "users", "acls"]
DETAILS = [
    *["topics/orders", "topics/orders/records", "groups/warehouse", "tables/payments", "schemas/orders-value", "explain", "disabled"],
    *["queues/thumbnails", "queues/follow-ups/messages?state=scheduled", "jobs?q=user-1", "deleted-topics"],
    *(f"queues/emails/messages?state={state}" for state in ["waiting", "leased", "dead"]),
]
DIALOGS = {
    "queues/emails": "Purge…",
    "topics/orders": "Delete the topic",
    "tables/payments": "Drop the table",
    "groups/warehouse": "Reset the offsets",
}
IS_LOADED = "return !document.querySelector('.waiting')?.checkVisibility() && !/Loading…|Searching…|Counting what/.test(document.body.innerText)"


def run(server: Server, page: Page) -> None:
    check_pages(page, "empty", LISTS)
    shop.fill(server, reminders=200)
    shop.stop_a_table(server)
    page.open("")
    page.expect_part(".health.ill", "stopped")
    check_pages(page, "full", [*LISTS, *DETAILS])

    id = server.call("GET", "/v1/queues/emails/messages?state=dead")["messages"][0]["id"]
    check_pages(page, "full", [f"queues/emails/message?id={id}"])
    for address, button in {**DIALOGS, "queues/emails/messages?state=dead": f"Details of {id}"}.items():
        page.open(address)
        page.click(button)
        check(page, f"dialog {address}")

    check_pages(page, "missing", ["topics/none", "queues/none/messages", "none"])
    with page.disconnected():
        check_pages(page, "failing", ["", "topics", "queues/emails/messages?state=dead", "jobs?q=user-1", "cluster"])


def check_pages(page: Page, condition: str, addresses: list[str]) -> None:
    for address in addresses:
        page.open(address)
        check(page, f"{condition} {address}")


def check(page: Page, name: str) -> None:
    page.wait_for(name, lambda: page.run(IS_LOADED))
    check_look(page, name)
    page.check_keyboard()


def check_look(page: Page, name: str) -> None:
    for size, scheme in [(PHONE, "dark"), (LAPTOP, "light")]:
        page.emulate(size, scheme)
        page.save_picture(f"{name} {size[0]}")
        assert page.run("return document.documentElement.scrollWidth") <= size[0], f"{name} is wider than {size[0]}"
        page.check_accessibility()
