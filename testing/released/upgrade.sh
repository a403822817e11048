#!/usr/bin/env bash
# Upgrades clusters of every released version to this build, under load: `testing/released/upgrade.sh [ROUNDS]`, one round by default (docs/operate/upgrades.md).
# Needs the Python package confluent-kafka.
#
#   CARNAX_RELEASED_DIR=../shared/released   one folder for each release, with its servers: carnax-metadata-node.xz and carnax-frontend.xz.
#                                            Other releases are built from the history, once
#   CARNAX_PROFILE=debug                     release: with the release build
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

released=${CARNAX_RELEASED_DIR:-../shared/released}
programs=$target/${CARNAX_PROFILE:-debug}

# Puts the servers of a release into the folder $servers.
provide_servers() {
  local server
  mkdir -p "$servers"
  if [[ -d $released/$1 ]]; then
    for server in carnax-metadata-node carnax-frontend; do
      xz --decompress --stdout "$released/$1/$server.xz" >"$servers/$server"
      chmod +x "$servers/$server"
    done
  elif [[ ! -x $servers/carnax-frontend ]]; then
    extract "$1" "$servers/source"
    (cd "$servers/source" && RUSTC_WORKSPACE_WRAPPER='' cargo build -p carnax-metadata-node -p carnax-frontend --quiet --locked --target-dir target)
    mv "$servers"/source/target/debug/{carnax-metadata-node,carnax-frontend} "$servers"
    rm -rf "$servers/source"
  fi
}

has_kafka_clients || { left_out "the upgrade from released versions (there are no Kafka clients for Python)"; exit; }
for release in "${RELEASES[@]}"; do
  if [[ ! -d $released/$release ]] && ! has_history "$release"; then
    offline "the upgrade from $release (this clone lacks the commit: git fetch --unshallow)"
    continue
  fi
  servers=$target/released/$release
  provide_servers "$release"
  "$programs/carnax-acceptance" upgrade --old-bin-dir "$servers" --chunk 10 --rounds "${1:-1}"
  if [[ $("$servers/carnax-frontend" --help) == *--kafka-listen* ]]; then
    python3 testing/faults/upgrade.py "$servers" "$programs"
  fi
  if [[ " ${RELEASES[*]:2} " == *" $release "* ]]; then
    python3 testing/released/mixed.py "$servers" "$programs"
  fi
done
