#!/usr/bin/env bash
# Prints the version of glibc that a program needs, or `none`. Fails if Amazon Linux 2023, which machines and functions run, has an older one.
#
#   glibc.sh PROGRAM
set -euo pipefail

GLIBC_MAX=2.34

# A static program has no such symbols.
newest=$(objdump -T "$1" 2>/dev/null | grep -o 'GLIBC_[0-9][0-9.]*' | sed 's/GLIBC_//' | sort -uV | tail -n 1) || true
if [[ $(printf '%s\n%s\n' "$newest" "$GLIBC_MAX" | sort -V | tail -n 1) != "$GLIBC_MAX" ]]; then
  echo "$1 needs glibc $newest, limit $GLIBC_MAX: build on an older system, such as Debian 12, or use cargo lambda for a function" >&2
  exit 1
fi
echo "${newest:-none}"
