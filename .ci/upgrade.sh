#!/usr/bin/env bash
# Upgrades clusters of every released version to this build, under load: `.ci/upgrade.sh [ROUNDS]`, one round by default (docs/upgrades.md).
# Needs the Python package confluent-kafka.
#
#   CARNAX_RELEASED_DIR=../shared/released   one folder for each release, with its servers: carnax-metadata-node.xz and carnax-frontend.xz
#   CARNAX_PROFILE=debug                     release: with the release build
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

released=${CARNAX_RELEASED_DIR:-../shared/released}
target=${CARGO_TARGET_DIR:-target}
programs=$target/${CARNAX_PROFILE:-debug}
export PYTHONDONTWRITEBYTECODE=1

for release in "$released"/*/; do
  servers=$target/released/$(basename "$release")
  mkdir -p "$servers"
  for server in carnax-metadata-node carnax-frontend; do
    xz --decompress --stdout "$release$server.xz" >"$servers/$server"
    chmod +x "$servers/$server"
  done
  "$programs/carnax-acceptance" upgrade --old-bin-dir "$servers" --chunk 10 --rounds "${1:-1}"
  if [[ $("$servers/carnax-frontend" --help) == *--kafka-listen* ]]; then
    python3 .ci/faults/upgrade.py "$servers" "$programs"
  fi
done
