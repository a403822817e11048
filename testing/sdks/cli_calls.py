"""The commands of the command line, for calls.py."""

import json
import os
import re
import shlex
import subprocess
import sys

# The arguments of each command. TOPIC and ODD stand for the names of the run, and JOB for the id of a job.
COMMANDS = {
    "topic create": "TOPIC",
    "topic alter": "TOPIC --config retention.ms=-1",
    "topic list": "",
    "topic describe": "TOPIC",
    "produce": "TOPIC --once ODD --output json",
    "consume": "TOPIC --group ODD-group",
    "group list": "",
    "group describe": "ODD-group",
    "group offsets": "ODD-group",
    "group commit": "ODD-group TOPIC/0=0",
    "group reset": "ODD-group --to latest --execute",
    "group remove-member": "ODD-group missing",
    "group delete": "ODD-group",
    "queue create": "ODD --topic TOPIC",
    "queue alter": "ODD --config lease.ms=1000",
    "queue list": "",
    "queue describe": "ODD",
    "queue pause": "ODD",
    "queue receive": "ODD",
    "queue resume": "ODD",
    "queue messages": "ODD --state waiting",
    "queue show": "ODD JOB",
    "queue reschedule": "ODD JOB",
    "queue cancel": "ODD JOB",
    "queue discard": "ODD JOB",
    "queue settle": "ODD --ack wrong",
    "queue redrive": "ODD",
    "queue purge": "ODD",
    "queue reset": "ODD --to latest",
    "queue delete": "ODD",
    "topic erase": "TOPIC --key ODD",
    "topic erasures": "TOPIC",
    "topic delete": "missing",
    "topic undelete": "missing",
    "topic purge": "missing",
    # The topic is missing, so no server ever uses the URL.
    "wakeup put": "missing wakeup --queue http://127.0.0.1:1/000000000000/queue",
    "wakeup list": "TOPIC",
    "wakeup delete": "TOPIC missing",
    "mirror": "missing --to ENDPOINT",
    **{f"mirror {action}": "missing" for action in ["status", "verify", "pause", "resume", "promote", "delete"]},
    **{f"mirror {action}": "missing --topics TOPIC" for action in ["check", "create"]},
    **{f"mirror {action}": "missing group" for action in ["take", "return"]},
    "transaction list": "",
    "transaction describe": "ODD",
    "transaction abort": "ODD",
    "table list": "",
    **{f"table {action}": "TOPIC" for action in ["describe", "rewrite", "rebuild", "repair", "skip-damaged", "drop"]},
    "schema register": "ODD /dev/stdin --type avro",
    "schema check": "ODD /dev/stdin --type avro",
    "schema list": "",
    "schema get": "ODD",
    "schema delete": "ODD",
    # Requests to the source are not signed.
    "schema import": "http://127.0.0.1:PORT/missing",
    "login": "--no-browser --port 0",
    "whoami": "",
    "token create": "--grant read:topic/TOPIC",
    "token list": "",
    "token alter": "missing --description ODD",
    "token revoke": "missing",
    "token explain": "--file /dev/stdin",
    "acl add": "User:ODD read:topic/TOPIC",
    "acl list": "User:ODD",
    "acl explain": "User:ODD Read topic/TOPIC",
    "acl remove": "User:ODD read:topic/TOPIC",
    "user set": "ODD --fetch-requests-per-second 5",
    "user list": "",
    "principal disable": "User:ODD",
    "principal list": "",
    "principal enable": "User:ODD",
    "user delete": "ODD",
    "audit": "--resource topic/TOPIC",
    "cluster status": "",
    "cluster add": "invalid",
    "cluster remove": "1",
    "cluster transfer-leader": "--to 1",
    "cluster upgrade": "--dry-run",
    "cluster maintenance": "",
    "cluster usage": "",
    "cluster settings": "",
}
# A record, and also an Avro schema.
INPUT = '"string"\n'
TEMPORARY = 3


def main(program: str, topic: str, odd: str) -> None:
    endpoint = os.environ["CARNAX_ENDPOINT"]
    names = {"TOPIC": topic, "ODD": odd, "ENDPOINT": endpoint, "PORT": endpoint.rpartition(":")[2], "JOB": ""}
    print(json.dumps(list(COMMANDS)), flush=True)
    for command in map(str.strip, sys.stdin):
        arguments = [re.sub("|".join(names), lambda match: names[match[0]], word) for word in shlex.split(COMMANDS[command])]
        done = subprocess.run([program, *command.split(), *arguments], input=INPUT, capture_output=True, text=True)
        if command == "produce" and (job := re.search(r"\w{26}-0-0", done.stdout)):
            names["JOB"] = job[0]
        outcome: dict[str, object] = {"result": done.stdout if command == "consume" else None}
        if done.returncode:
            code = re.search(r"\b([a-z]+_[a-z_]+|conflict|unauthenticated): ", done.stderr.rpartition("error: ")[2])
            outcome = {"error": code[1] if code else f"exit code {done.returncode}", "is_unknown": done.returncode == TEMPORARY, "text": done.stderr}
        print(json.dumps(outcome), flush=True)
