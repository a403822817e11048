"""Declarations, as the instances of a rolling deployment make them."""

import concurrent.futures
from datetime import timedelta

from carnax import CarnaxError, Record

from dev_case import DevCase


class DeclareTest(DevCase):
    def test_a_topic_keeps_the_changes_of_an_operator(self) -> None:
        topic = self.carnax.topic("declared")
        topic.declare(2, {"retention.ms": "1d"})
        changed = self.call("PATCH", "/topics/declared", {"partitions": 3, "config": {"retention.ms": "2d"}})
        topic.declare(2, {"retention.ms": "1d"})
        described = self.call("GET", "/topics/declared")
        self.assertEqual((described["partitions"], described["config"]), (3, changed["config"]))
        with self.assertLogs("carnax") as logs:
            topic.declare(2, {"retention.ms": timedelta(days=1)})
        self.assertIn("partitions is 3, declared 2; retention.ms is 172800000, declared 86400000;", logs.output[0])
        with self.assertNoLogs("carnax"):
            topic.declare(config={"retention.ms": "48h", "deletion.protection": False})
        self.assertRaisesRegex(CarnaxError, "topic_exists", topic.create, 2, {"retention.ms": "1d"})
        self.assertRaisesRegex(CarnaxError, "invalid_value", topic.declare, 2, {"retention": "1d"})

    def test_a_queue_keeps_its_topics_progress_and_settings(self) -> None:
        queue = self.carnax.queue("declared")
        for name in ["a", "b", "dead"]:
            self.carnax.topic(name).declare()
        queue.declare(["a"], {"deliveries.max": 2})
        self.assertEqual(queue.describe().config["deliveries.max"], "2")
        queue.create(["a"], {"order": "key", "deliveries.max": 9, "dead.letter.topic": "dead", "priorities": "a"})
        queue.pause()
        settings = queue.describe().config
        queue.declare(["b"], {"deliveries.max": 2}, start="latest")
        self.assertTrue(queue.describe().paused)
        queue.resume()

        self.carnax.topic("b").append(Record(number) for number in range(20))
        queue.settle((message, None) for message in queue.receive(20))
        self.carnax.topic("b").append(Record("unfinished"))
        for topics in [["a", "b"], ["a"], ["a", "b"]]:
            queue.declare(topics, {"deliveries.max": 2}, start="latest")
        described = queue.describe()
        self.assertEqual((described.topics, described.config, described.backlog), (["a", "b"], settings, 1))
        self.assertRaisesRegex(CarnaxError, "topic_not_found", queue.declare, ["missing"])
        self.assertRaises(ValueError, queue.declare, "ab")
        queue.create(["a"])
        self.assertEqual((queue.describe().topics, queue.describe().config["order"]), (["a"], "none"))

    def test_with_partitions_missing_topics_are_created(self) -> None:
        self.carnax.queue("tenants").declare(["urgent", "normal"], partitions=4)
        self.assertEqual([self.call("GET", f"/topics/{name}")["partitions"] for name in ["urgent", "normal"]], [4, 4])
        self.assertRaisesRegex(CarnaxError, "invalid_value", self.carnax.queue("none").declare, partitions=0)

    def test_instances_that_start_together_all_add_their_topics(self) -> None:
        names = [f"together-{number}" for number in range(8)]
        for name in names:
            self.carnax.topic(name).declare()
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda name: self.queue.declare([name]), names))
        self.assertEqual(self.queue.describe().topics, [self.name, *names])
