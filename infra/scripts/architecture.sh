#!/usr/bin/env bash
# Prints the architecture of a Linux program as AWS names it, arm64 or x86_64. Fails for any other file.
#
#   architecture.sh PROGRAM
set -euo pipefail

exec python3 "$(dirname "${BASH_SOURCE[0]}")/../deploy/linux_program.py" architecture "$@"
