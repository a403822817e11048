"""The Python client in the scenarios. sdk.py describes the commands and jobs."""

import json
import os
import sys
import time
import types

from carnax import Carnax, Message, Postpone, Record, Reject

command, name, argument = sys.argv[1:]
carnax = Carnax()
queue = carnax.queue(name)


def handle(message: Message) -> None:
    print(f"started {message.offset} {message.deliveries} {time.time_ns() // 1_000_000}", flush=True)
    job = message.value
    while job and os.path.exists(job["obstacle"]):
        match job["action"]:
            case "wait":
                time.sleep(0.05)
            case "reject":
                raise Reject(job["text"])
            case "postpone":
                raise Postpone(job["delay_ms"] / 1_000)
            case "store":
                carnax.topic(job["text"]).append(Record(message.offset), ack=[message])
                raise OSError("failure after the result")
            case _:
                raise OSError(job["text"])


result: object = None
match command:
    case "work":
        queue.work(handle, time_limit=int(argument) / 1_000 if argument else None)
    case "invoke":
        context = types.SimpleNamespace(get_remaining_time_in_millis=lambda: int(argument))
        result = queue.handler(handle, concurrency=2)(json.loads(os.environ["EVENT"]), context)
    case "schedule":
        carnax.topic(name).append(Record(None, deliver_at=int(argument)))
    case "pause" | "resume":
        getattr(queue, command)()
        result = queue.describe().paused
    case "list":
        result = [[message.offset, message.due_at, message.error] for message in queue.messages("dead" if argument == "dead" else "scheduled")]
    case "redrive":
        sent = queue.redrive(None if argument == "all" else list(queue.messages("dead"))[1:])
        result = [sent.redriven, len(sent.skipped)]
    case _:
        sys.exit(f"unknown command {command}")
print(json.dumps(result))
