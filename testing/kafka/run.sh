#!/usr/bin/env bash
# Tests a debug build with Kafka clients, which it installs first (testing/kafka/interop/install.sh).
#
#   testing/kafka/run.sh                                    all clients, with few records
#   testing/kafka/run.sh --long                             more records, all Java checks, the differences from Kafka, restarts, and Debezium, which needs PostgreSQL
#   testing/kafka/run.sh --test restarts --client java      a part of testing/kafka/interop/main.py; --help lists its options
#
#   CARNAX_BIN_DIR=target/debug                     the folder with carnax, the servers and carnax-s3-test-server
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

# On `carnax dev` without tokens: groups whose members join, leave and are killed, and readers of transactions.
groups_on_dev() {
  start_dev
  export PYTHONPATH=$target/ci-clients/python NODE_PATH=$target/ci-clients/node/node_modules
  # Mostly waits for heartbeats.
  python3 testing/kafka/clients/kafka_consumer_protocol.py "$kafka_servers" &
  consumer_protocol=$!
  python3 testing/kafka/clients/kafka_groups.py "$kafka_servers" "$@"
  python3 testing/kafka/clients/kafka_transactions.py "$kafka_servers" "$programs/carnax"
  wait "$consumer_protocol"
}

testing/kafka/interop/install.sh
for log in "$target"/ci-clients/*.log; do
  [[ -f ${log%.log}/installed ]] || left_out "the Kafka clients of the part $(basename "$log" .log) (they could not be installed)"
done
testing/kafka/interop/build.sh
python3 testing/kafka/interop/main.py "$programs" "$@"
if [[ $* =~ --(test|client|help) ]]; then
  exit 0
elif [[ ! -f $target/ci-clients/python/installed ]]; then
  left_out "the groups on carnax dev (their clients could not be installed)"
elif [[ $* == *--long* ]]; then
  groups_on_dev --every-client --records 30000
else
  groups_on_dev
fi
