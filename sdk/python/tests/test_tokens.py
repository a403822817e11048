"""A function that returns the token, and fails."""

import itertools
import threading
from unittest import mock

from carnax import Carnax, CarnaxError, Record

from dev_case import DevCase


class WorkerTokenTest(DevCase):
    """It needs a server of its own, which requires the token afterwards."""

    def test_a_worker_outlasts_failures_of_its_token_function(self) -> None:
        self.topic.append(Record("job"))
        secret = self.call("POST", "/tokens", {"grants": [{"operations": ["admin"]}]})["token"]
        token, stop = mock.Mock(side_effect=itertools.cycle([OSError("provider unavailable"), "", secret])), threading.Event()
        with Carnax(self.endpoint, token=token) as carnax:
            carnax.queue(self.name).work(lambda _: stop.set(), stop=stop)
        self.assertEqual(self.call("GET", f"/queues/{self.name}", token=secret)["totals"]["acknowledged"], 1)


class TokenTest(DevCase):
    def test_a_call_reports_a_failure_that_lasts(self) -> None:
        cause = OSError("provider unavailable")
        with Carnax(self.endpoint, token=mock.Mock(side_effect=cause), timeout=0.3) as carnax, self.assertRaises(CarnaxError) as raised:
            carnax.queue(self.name).purge()
        self.assertEqual((raised.exception.code, raised.exception.side_effects, raised.exception.__cause__), ("token_failed", False, cause))
