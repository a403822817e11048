"""The reasons of errors, from problem documents."""

import pickle
import unittest

from carnax import CarnaxError, Reason


class ReasonTest(unittest.TestCase):
    def test_each_known_reason_is_typed(self) -> None:
        for reason in Reason:
            error = CarnaxError({"code": "forbidden", "reason": reason.value})
            self.assertIs(error.reason, reason)
            self.assertIs(pickle.loads(pickle.dumps(error)).reason, reason)

    def test_unknown_and_missing_reasons_are_tolerated(self) -> None:
        newer = CarnaxError({"code": "unavailable", "reason": "newer", "retryable": True})
        self.assertEqual((newer.reason, newer.retryable), ("newer", True))
        self.assertIsNone(CarnaxError({"code": "forbidden"}).reason)
        self.assertIsNone(CarnaxError({"code": "forbidden", "reason": 7}).reason)
