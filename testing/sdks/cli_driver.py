"""The command line in the scenarios of signing.py. sdk.py describes the commands; their results are left out."""

import subprocess
import sys

program, command, name, argument = sys.argv[1:]
words = {"schedule": ["produce", name], "list": ["queue", "messages", name, "--state", argument]}.get(command, ["queue", command, name])
print("null")
sys.exit(subprocess.run([program, *words], input=b"job\n", stdout=subprocess.DEVNULL).returncode)
