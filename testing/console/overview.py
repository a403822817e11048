"""The tasks that begin on the first page, in at most three steps each. The cluster must be new."""

import concurrent.futures
import signal
import subprocess

import shop
from harness.servers import TOKEN, Server
from harness.waiting import wait_for
from page import Page

API_REQUESTS = "return performance.getEntriesByType('resource').map((it) => new URL(it.name).pathname).filter((it) => !it.startsWith('/console'))"
STORE_REQUESTS = "carnax_frontend_store_requests_total"


def run(server: Server, page: Page) -> None:
    write_first_record(server, page)
    shop.fill(server, reminders=3_000)
    find_group_that_is_behind(page)
    read_and_redrive_dead_job(server, page)
    cancel_reminder(server, page, 3_000)
    show_own_part(server, page)
    find_why_unhealthy(server, page)
    notice_frozen_server(server, page)


def run_at_scale(server: Server, page: Page) -> None:
    count_requests(server, page)
    shop.fill(server, reminders=100_000)
    cancel_reminder(server, page, 100_000)


def write_first_record(server: Server, page: Page) -> None:
    commands = page.expect_part(".start pre", "curl")
    page.check_accessibility()
    subprocess.run(["sh", "-e", "-c", commands], env={"CARNAX_TOKEN": TOKEN, "PATH": "/usr/bin:/bin"}, check=True, capture_output=True)
    assert [it["value"] for it in server.call("GET", "/v1/topics/greetings/partitions/0/records?offset=0")["records"]] == ["hello"]
    page.expect(".start")


def find_group_that_is_behind(page: Page) -> None:
    page.open("")
    page.expect("#groups tbody th", "warehouse", "search", "billing", "analytics", "fraud")
    page.expect("#groups tbody tr:first-child :is(.flag, .number)", "no members", "2,240")
    page.expect("#queues tbody th", "thumbnails", "emails", "follow-ups")
    page.expect("#queues .flag", "2 need attention", "no workers", "12")
    page.expect_part(".vitals dl", "BackupoffStandbyno report")
    page.expect_part(".vitals .chart", "/s")
    page.click("warehouse")
    page.expect("#lag", "2,240")


def read_and_redrive_dead_job(server: Server, page: Page) -> None:
    id = server.call("GET", "/v1/queues/emails/messages?state=dead")["messages"][1]["id"]
    page.open("")
    page.click("12 dead jobs of emails")
    page.expect(".badge", "6", "0", "2", "12")
    page.expect_column("Key", *(f"user-{number}" for number in range(shop.DEAD_JOBS)))
    assert page.run("return scrollY === 0 && document.querySelector('.jobs').getBoundingClientRect().bottom <= innerHeight")
    page.check_accessibility()
    page.press_on(f"Details of {id}")
    page.expect("dialog [aria-label=Error]", shop.ERROR)
    page.press_on("Redrive")
    page.expect(".success", "1 job was sent back.")
    assert server.call("GET", f"/v1/queues/emails/messages/{id}")["state"] == "waiting"

    page.click("Waiting")
    page.expect_column("Attempt", "first", "retry 1", *["first"] * 5)
    page.expect_column("Last error", "", "timeout after 30 s", *[""] * 5)


def cancel_reminder(server: Server, page: Page, count: int) -> None:
    """The key of the customer is also the start of many others."""
    page.open("")
    page.search("customer-29")
    page.expect_part(".scan .state", "Search finished.")
    assert page.texts("[data-title=Key]")[:2] == ["customer-29", "customer-290"]
    id = f"{server.call('GET', '/v1/topics/follow-ups')['topic_id']}-0-29"
    page.click(f"Cancel {id}", "Cancel this job")
    page.expect("tbody tr:first-child [data-title=State]", "cancelled")
    assert server.call("GET", "/v1/queues/follow-ups")["counts"]["scheduled"] == count - 1

    page.search(f"customer.{count - 1}@EXAMPLE")
    page.expect_column("Key", f"customer-{count - 1}")
    page.click("follow-ups", "Scheduled")
    by_time = sorted(set(range(count)) - {29}, key=lambda number: shop.reminder_rank(number, count))
    page.expect_column("Key", *(f"customer-{number}" for number in by_time[:50]))
    page.click("Show the next 500")
    page.expect_column("Key", *(f"customer-{number}" for number in by_time[:500]))


def show_own_part(server: Server, page: Page) -> None:
    grants = [
        {"operations": ["read"], "topics": {"name": "orders"}},
        *({"operations": ["describe"], "groups": {"name": name}} for name in ["billing", "emails"]),
    ]
    page.sign_in(server.call("POST", "/v1/tokens", {"grants": grants})["token"])
    page.expect(".panel tbody th", "emails", "billing", "orders", "orders")
    page.expect("#groups tbody .number", "10")
    page.expect(".problem, .health, .vitals, #operations")
    page.search("user-1")
    page.expect(".scan .state", "Search finished. 0 matches. This token may not read the jobs of emails.")
    page.sign_in(server.call("POST", "/v1/tokens", {"grants": grants[1:]})["token"])
    page.expect("#groups tbody .number", "–")
    page.click("billing")
    page.expect("#lag, .empty", "0", "The group has no members.")
    page.expect_part("main", "Lag in the shown partitions, at most")
    page.sign_in(TOKEN)


def find_why_unhealthy(server: Server, page: Page) -> None:
    # An uncertain table leaves the cluster healthy.
    page.expect("#tables .flag, #unhealthy", "1 is not complete", "uncertain")
    shop.stop_a_table(server)
    page.expect_part(".health.ill li", "Topic ledger: its table has been stopped")
    page.expect_part(".remedy", "What to do: carnax table describe shows the cause and the repair")
    page.expect("#tables .flag, #unhealthy", "Unhealthy", "2 are not complete", "stopped", "uncertain")
    page.check_accessibility()
    server.call("DELETE", "/v1/topics/ledger")
    server.call("PATCH", "/v1/cluster/settings", {"settings": {"health.overdue.ms": None}})
    with page.disconnected():
        page.expect(".health > p", "⚠ The health of the cluster is unknown.")


def notice_frozen_server(server: Server, page: Page) -> None:
    page.open("cluster")
    page.expect_part("main dl", "Cluster id")
    server.signal(signal.SIGSTOP)
    page.expect_part(".health.ill", "The server has not responded within 5 s.")
    server.signal(signal.SIGCONT)
    page.expect(".health .problem")


def count_requests(server: Server, page: Page) -> None:
    def add(number: int) -> None:
        server.call("PUT", f"/v1/topics/topic-{number:05}", {"partitions": 1})
        if number <= 3_000:
            server.call("POST", f"/v1/groups/group-{number:05}/offsets", {"offsets": [{"topic": f"topic-{number:05}", "partition": 0, "offset": 0}]})

    page.browser.open("about:blank")
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(add, range(20_000)))
    page.browser.open(page.url)
    page.expect_part("#groups .hint", "Only the first 3,000 by name were checked.")
    page.expect_part(".vitals dl", "20,000")

    def refresh() -> list[str]:
        """Opens the page again. Its first request is that for the queues, with which the next refresh begins too."""
        page.run("performance.clearResourceTimings()")
        page.open("")
        page.expect_part("#groups .hint", "3,000")
        page.expect_part(".vitals .chart", "/s")
        return wait_for("the next refresh", first_refresh, pause_seconds=1)

    def first_refresh() -> list[str]:
        requests: list[str] = page.run(API_REQUESTS)
        status = requests.index("/v1/cluster")
        return requests[: requests.index("/v1/queues", status)] if "/v1/queues" in requests[status:] else []

    def needs_no_store() -> bool:
        before, requests = server.metric(STORE_REQUESTS), refresh()
        assert len(requests) <= 12 and requests.count("/v1/groups") >= 3, requests
        return server.metric(STORE_REQUESTS) == before

    # The backup of the new topics uses the store for a while.
    wait_for("an overview without requests to the object store", needs_no_store)

    server.call("POST", "/v1/topics/topic-03000/records", {"records": [{"value": "unread"}]})
    page.click("Check all groups")
    page.expect("#groups tbody tr:first-child th", "group-03000")
    server.call("DELETE", "/v1/groups/group-03000")
