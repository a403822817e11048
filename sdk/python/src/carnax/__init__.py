"""A client of Carnax, a distributed commit log in object storage. Start with `Carnax` or `AsyncCarnax`."""

from carnax._append import AppendedPartition, AppendResult, Condition
from carnax._blocking import Carnax, Queue, Topic
from carnax._client import AsyncCarnax
from carnax._error import CarnaxError
from carnax._leases import Message, Postpone, Reject
from carnax._queue import AsyncQueue, ListedMessage, QueueDescription, Redriven
from carnax._reason import Reason
from carnax._record import Record, StoredRecord
from carnax._topic import AsyncTopic

__all__ = [
    "AppendResult",
    "AppendedPartition",
    "AsyncCarnax",
    "AsyncQueue",
    "AsyncTopic",
    "Carnax",
    "CarnaxError",
    "Condition",
    "ListedMessage",
    "Message",
    "Postpone",
    "Queue",
    "QueueDescription",
    "Reason",
    "Record",
    "Redriven",
    "Reject",
    "StoredRecord",
    "Topic",
]
