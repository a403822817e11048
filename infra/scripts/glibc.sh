#!/usr/bin/env bash
# Prints the version of glibc that a program needs, or `none`. Fails if Amazon Linux 2023, which machines and functions run, has an older one.
#
#   glibc.sh PROGRAM
set -euo pipefail

exec python3 "$(dirname "${BASH_SOURCE[0]}")/../deploy/linux_program.py" glibc "$@"
