#!/usr/bin/env bash
# Prints the architecture of a Linux program as AWS names it, arm64 or x86_64. Fails for any other file.
#
#   architecture.sh PROGRAM
set -euo pipefail

# The ELF header: the magic number, 64 bits and little endian in bytes 0 to 5, and the machine in bytes 18 and 19.
case $(od -An -v -tx1 -N20 "$1" | tr -d ' \n') in
  7f454c460201*b700) echo arm64 ;;
  7f454c460201*3e00) echo x86_64 ;;
  *)
    echo "unsupported program $1: expected a Linux program for arm64 or x86_64" >&2
    exit 1
    ;;
esac
