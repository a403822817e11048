"""Single sign-on with a real provider, npm's oidc-provider: Kafka clients, the console in Chromium, and `carnax login`."""

import os
import pathlib
import re
import shutil
import signal
import time
from typing import Any

import confluent_kafka

from browser import Browser, chromium
from callers import with_jwt
from harness import terminal
from harness.network import Loopback
from harness.page import block
from harness.ports import free_port
from harness.process import Process
from harness.providers import configure
from harness.servers import TOKEN, Cluster
from harness.waiting import wait_for

HERE = pathlib.Path(__file__).resolve().parent
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target")).resolve()
TOOLS = TARGET / "ci-tools/identity"
TOKEN_SECONDS, SKEW_SECONDS = 10, 5
TOKENS_PER_KEY = 3
JAVA_CLIENTS = ["3.9", "4.3"]
SECRET = "needs: encoding+%"


class SingleSignOn:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.frontend = cluster, cluster.frontends[0]
        self.console = f"http://{self.frontend.http_address}/console"
        self.provider = self.start("node", f"{HERE}/provider.mjs", str(TOOLS), self.console, SECRET, str(TOKEN_SECONDS))
        self.issuer = self.printed(self.provider, r"issuer (\S+)\n")
        (cluster.folder / "secret").write_text(f"{SECRET}\n")
        sign_in = {"client_id": "console", "secret_file": "secret"}
        configure(cluster, {"issuer": self.issuer, "audience": "carnax", "prefix": "", "clock_skew_seconds": SKEW_SECONDS, "sign_in": sign_in})
        cluster.start(store_options=cluster.folder_store())
        for topic in ["pay.orders", "pay.librdkafka", "pay.java-3.9", "pay.java-4.3", "salaries"]:
            cluster.carnax("topic", "create", topic, "--partitions", "1")
        # For commands of the manual. The folder gets a program that opens the browser.
        self.path = f"{cluster.folder}:{cluster.programs}:{os.environ['PATH']}"
        grant, self.login = block("security/identity.md#Sign in people", {"carnax login": "carnax login --port 0"}).split("\n", 1)
        administrator = {"PATH": self.path, "CARNAX_ENDPOINT": f"http://{self.frontend.http_address}", "CARNAX_TOKEN": TOKEN}
        terminal.run_block(grant, cluster.folder, administrator)
        cluster.carnax("acl", "add", "Group:payments", "group:group/pay.*")

    def start(self, program: str, *arguments: str, with_pipes: bool = False) -> Process:
        process = Process(f"client-{len(self.cluster.clients)}", pathlib.Path(program), self.cluster.folder)
        process.arguments = list(arguments)
        process.settings = {"XDG_CONFIG_HOME": str(self.cluster.folder), "CARNAX_ENDPOINT": f"http://{self.frontend.http_address}"}
        self.cluster.clients.append(process)
        process.start(with_pipes)
        return process

    def carnax(self, *arguments: str) -> Process:
        return self.start(f"{self.cluster.programs}/carnax", *arguments)

    def printed(self, process: Process, pattern: str) -> str:
        return wait_for(f"{pattern} in {process.log}", lambda: re.search(pattern, process.log.read_text()), 60)[1]

    def kafka_clients(self) -> None:
        """Clients write and read without an error or a closed connection, while their tokens expire and the key changes."""
        servers, url, jars = self.cluster.bootstrap_servers(), f"{self.issuer}/token", TARGET / "ci-clients/java"
        javas = []
        for version in JAVA_CLIENTS:
            # The folder of 3.9 has the libraries for JSON and JWTs.
            program = ["-XX:TieredStopAtLevel=1", "-cp", f"{jars}/{version}/*:{jars}/3.9/*", f"{HERE}/RoundTrips.java"]
            javas.append(self.start("java", *program, servers, url, f"java-{version}", with_pipes=True))
        errors: list[Any] = []
        settings: dict[str, Any] = {"bootstrap.servers": servers, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
        oauth = {"method": "oidc", "client.id": "librdkafka", "client.secret": "secret", "token.endpoint.url": url}
        settings |= {f"sasl.oauthbearer.{name}": value for name, value in oauth.items()} | {"error_cb": errors.append}
        producer = confluent_kafka.Producer(settings | {"enable.idempotence": True})
        consumer = confluent_kafka.Consumer(settings | {"group.id": "pay.librdkafka", "auto.offset.reset": "earliest"})
        consumer.subscribe(["pay.librdkafka"])
        # Java's producer and consumer share their tokens.
        wanted = {"librdkafka": 2 * TOKENS_PER_KEY} | {f"java-{version}": TOKENS_PER_KEY for version in JAVA_CLIENTS}
        for key in [1, 2]:
            while any(self.provider.log.read_text().count(f"{client} with key {key}") < count for client, count in wanted.items()):
                value = os.urandom(8)
                producer.produce("pay.librdkafka", value)
                assert producer.flush(60) == 0 and (record := consumer.poll(60)) and record.value() == value and not errors, errors
                for java in javas:
                    java.running()
                time.sleep(0.3)
            self.provider.signal(signal.SIGHUP)
        consumer.close()
        for java in javas:
            metrics = java.running().communicate("\n", 60)[0]
            java.wait()
            assert min(map(int, re.findall(r"successful-reauthentication-total (\d+)", metrics))) >= 3, metrics
            assert set(re.findall(r"failed-(?:re)?authentication-total (\d+)", metrics)) == {"0"}, metrics
        assert not re.search("WARN.*Kafka", self.frontend.log.read_text()), self.frontend.failure()

    def sign_in(self, browser: Browser) -> None:
        browser.open(f"{self.console}?code=foreign&state=foreign")
        browser.wait_for_text("not started in this tab")
        browser.click("#single-sign-on")
        browser.click("a[href*=abort]")
        browser.wait_for_text("refused by the provider")
        browser.open(f"{self.console}#/topics?kept")
        browser.wait_for_text("Continue with single sign-on")
        browser.click("#single-sign-on")
        browser.type("[name=login]", "analyst")
        browser.type("[name=password]", "any\n")
        self.consent(browser)
        browser.wait_for_text("analyst")
        assert "salaries" not in browser.wait_for_text("pay.orders")
        assert browser.run("return location.href") == f"{self.console}#/topics?kept"

    def consent(self, browser: Browser) -> None:
        browser.wait_for_text("Authorize")
        browser.click("button")

    def command_line(self, browser: Browser) -> None:
        login = self.carnax("login", "--port", "0", "--no-browser")
        browser.open(re.sub("nonce=", "nonce=other", self.printed(login, r"Sign in at (\S+)\n")))
        self.consent(browser)
        self.printed(login, "(belongs to another sign-in)")
        login = self.carnax("login", "--port", "0", "--no-browser")
        url = self.printed(login, r"Sign in at (\S+)\n")
        for state, text in [("state=other", "does not belong"), ("state=", "return to the terminal")]:
            browser.open(url.replace("state=", state))
            self.consent(browser)
            browser.wait_for_text(text)
        assert self.printed(login, r"principal +(\S+)\n") == "User:analyst"
        self.printed(self.carnax("whoami", "--endpoint", f"http://{self.cluster.frontends[1].http_address}"), "(token required)")

    def renewal(self, browser: Browser) -> None:
        """The live view and two commands outlast their tokens. The provider accepts each refresh token once."""
        consumers = [self.carnax("consume", "pay.orders", "--follow") for _ in range(2)]
        browser.open(f"{self.console}#/topics/pay.orders/records")
        browser.wait_for_text("Live.")
        (file,) = self.cluster.folder.glob("carnax/logins/*/token")
        assert file.stat().st_mode & 0o077 == 0
        old = [with_jwt("", jwt) for jwt in [file.read_text(), browser.run("return sessionStorage['carnax-token']")]]
        wait_for("expiry", lambda: all(caller.http(self.cluster.frontends[1], "GET", "/v1/whoami")[0] == 401 for caller in old))
        wait_for("renewal", lambda: browser.run("return 'Bearer ' + sessionStorage['carnax-token']") != old[1].authorization)
        self.frontend.call("POST", "/v1/topics/pay.orders/records", {"records": [{"value": "after the expiry"}]})
        browser.wait_for_text("after the expiry")
        for consumer in consumers:
            assert self.printed(consumer, "(after the expiry|failed to renew|error:)") == "after the expiry", consumer.failure()
            consumer.kill()
        browser.click("#sign-out")
        browser.wait_for_text("Continue with single sign-on")
        assert browser.run("return sessionStorage.length") == 0
        self.carnax("logout").wait()
        self.printed(self.carnax("whoami"), "(carnax login)")

    def manual(self, browser: Browser) -> None:
        """`carnax login` opens the browser by itself."""
        opened = self.cluster.folder / "opened"
        opener = self.cluster.folder / "xdg-open"
        opener.write_text(f'#!/bin/sh\necho "$1" >{opened}\n')
        opener.chmod(0o755)

        shell = self.start("env", f"PATH={self.path}", "bash", "-e", "-c", self.login)
        browser.open(wait_for("the start of the browser", opened.read_text).strip())
        self.consent(browser)
        shell.wait()
        assert all(text in shell.log.read_text() for text in ["User:analyst", "Group:payments", "Write on Topic pay.*"]), shell.failure()


def run(programs: pathlib.Path, short: bool) -> None:
    if short and not (TOOLS.exists() and shutil.which("chromedriver")):
        return print("left out: single sign-on (there is no oidc-provider or chromedriver)")
    with Cluster(programs, programs / "carnax-s3-test-server", Loopback()) as cluster:
        # The provider sends a browser without TLS only to this address.
        cluster.frontends[0].http_address = cluster.frontends[0].arguments[1] = f"127.0.0.1:{free_port()}"
        sign_on = SingleSignOn(cluster)
        with chromium(cluster.folder) as browser:
            sign_on.sign_in(browser)
            sign_on.command_line(browser)
            sign_on.renewal(browser)
            sign_on.manual(browser)
        if not short:
            sign_on.kafka_clients()
