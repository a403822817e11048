#!/usr/bin/env bash
# Tests a debug build with Kafka clients, which it installs first (.ci/interop/install.sh).
#
#   .ci/kafka.sh                                    the short version, as in CI
#   .ci/kafka.sh --long                             more records, all Java checks, restarts of frontends, and Debezium, which needs PostgreSQL
#   .ci/kafka.sh --test restarts --client java      a part of .ci/interop/main.py; --help lists its options
#
#   CARNAX_BIN_DIR=target/debug                     the folder with carnax, the servers and carnax-s3-test-server
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
programs=${CARNAX_BIN_DIR:-$target/debug}
export PYTHONDONTWRITEBYTECODE=1

# On `carnax dev` without tokens: groups whose members join, leave and are killed, and kafka-go, which cannot log in.
groups_on_dev() {
  folder=$(mktemp -d)
  "$programs/carnax" dev --dir "$folder/data" --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 >/dev/null 2>"$folder/log" &
  server=$!
  trap 'kill "$server" 2>/dev/null; wait "$server" || true; rm -rf "$folder"' EXIT
  until grep --quiet '^Kafka clients: ' "$folder/log"; do
    kill -0 "$server" || { cat "$folder/log" >&2; exit 1; }
    sleep 0.1
  done
  servers=$(sed -n 's/^Kafka clients: bootstrap.servers=//p' "$folder/log")
  export PYTHONPATH=$target/ci-clients/python NODE_PATH=$target/ci-clients/node/node_modules
  # Mostly waits for heartbeats.
  python3 .ci/clients/kafka_consumer_protocol.py "$servers" &
  consumer_protocol=$!
  python3 .ci/clients/kafka_groups.py "$servers" "$@"
  [[ ! -f $target/ci-clients/go/installed ]] || "$target/ci-clients/go/kafka-go" "$servers"
  wait "$consumer_protocol"
}

.ci/interop/install.sh
.ci/interop/build.sh
PYTHONPATH=.ci/faults python3 .ci/interop/main.py "$programs" "$@"
if [[ $* =~ --(test|client|help) ]]; then
  exit 0
elif [[ ! -f $target/ci-clients/python/installed ]]; then
  echo "left out: the groups on carnax dev (their clients could not be installed)"
elif [[ $* == *--long* ]]; then
  groups_on_dev --every-client --records 30000
else
  groups_on_dev
fi
