"""A Lambda function that works on a queue. Its handler is `lambda_worker.handler`."""

import os

from carnax import Carnax, Message, Record

carnax = Carnax()


def work(job: Message) -> None:
    carnax.topic("results").append(Record(job.value), ack=[job])  # One commit, so exactly once.


handler = carnax.queue(os.environ["CARNAX_QUEUE"]).handler(work, concurrency=8)
