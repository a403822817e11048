"""The errors of a client behind a gateway that refuses or delays requests."""

import http.server
import json
import threading
import unittest

from carnax import Carnax, CarnaxError, Reason, Record


class GatewayTest(unittest.TestCase):
    def failure(self, *responses: tuple[int, str], retry_after: str = "soon", purge: bool = False) -> CarnaxError:
        """The error of an append or purge that gets these responses, and then none."""
        remaining, ended = list(responses), threading.Event()

        class Gateway(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["content-length"]))
                if not remaining:
                    ended.wait()
                    return
                status, body = remaining.pop(0)
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                self.send_header("retry-after", retry_after)
                self.end_headers()
                self.wfile.write(body.encode())

            def log_message(self, *_: object) -> None:
                pass

        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Gateway) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                with Carnax(f"http://127.0.0.1:{server.server_port}", timeout=3) as carnax, self.assertRaises(CarnaxError) as raised:
                    if purge:
                        carnax.queue("jobs").purge()
                    else:
                        carnax.topic("events").append(Record("x"))
            finally:
                ended.set()
                server.shutdown()
        return raised.exception

    def test_a_retry_that_the_deadline_cuts_off_keeps_the_earlier_reason(self) -> None:
        problem = {"code": "unavailable", "reason": "topic_follows_mirror", "retryable": True, "side_effects": "none", "status": 503}
        error = self.failure((503, json.dumps(problem)))
        self.assertEqual((error.reason, error.side_effects), (Reason.TOPIC_FOLLOWS_MIRROR, True))

    def test_no_retry_comes_before_the_time_that_a_gateway_names(self) -> None:
        error = self.failure((429, "slow down"), (413, "too large"), retry_after="60")
        self.assertEqual((error.code, error.facts["retry_after_seconds"]), ("too_many_requests", 60))

    def test_the_limits_of_a_gateway_have_no_side_effects(self) -> None:
        error = self.failure((429, "<html>slow down</html>"), (413, "<html>too large</html>"))
        self.assertEqual((error.code, error.side_effects), ("too_large", False))

    def test_a_purge_is_not_repeated_after_an_error_page(self) -> None:
        error = self.failure((500, "<html>failed</html>"), (413, "second request"), purge=True)
        self.assertEqual((error.status, error.retryable, error.side_effects), (500, True, True))
