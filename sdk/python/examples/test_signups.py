"""A handler and its tests, for pytest. Those with a fixture need the program `carnax` in the path, or in --carnax-program."""

import threading

import pytest
from carnax import Carnax, Message, Record, Reject
from carnax.testing import message

carnax = Carnax()


def welcome(job: Message) -> None:
    if "to" not in job.value:
        raise Reject("no address")
    carnax.topic("sent").append(Record(job.value["to"]), ack=[job])


def test_a_signup_without_an_address_is_rejected() -> None:
    with pytest.raises(Reject, match="no address"):
        welcome(message({}))


def test_a_signup_is_welcomed(carnax_client: Carnax) -> None:
    carnax_client.topic("sent").declare()
    welcome(message({"to": "ada"}))
    assert [record.value for record in carnax_client.topic("sent").read()] == ["ada"]


@pytest.mark.usefixtures("carnax_endpoint")
def test_a_worker_welcomes_a_signup() -> None:
    def welcome_one(job: Message) -> None:
        stop.set()
        welcome(job)

    stop = threading.Event()
    for name in ["signups", "sent"]:
        carnax.topic(name).declare()
    carnax.queue("mail").declare(["signups"])
    carnax.topic("signups").append(Record({"to": "bob"}))
    carnax.queue("mail").work(welcome_one, stop=stop)
    assert [record.value for record in carnax.topic("sent").read()] == ["bob"]
