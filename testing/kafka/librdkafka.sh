#!/usr/bin/env bash
# Runs the tests of librdkafka against three metadata nodes and two frontends, and compares the results with testing/kafka/librdkafka.txt. The clients
# log in with an administrator's token. MECHANISM is PLAIN (default), SCRAM-SHA-256 or SCRAM-SHA-512.
#
# Needs the programs `carnax-metadata-node`, `carnax-frontend` and `carnax-s3-test-server` in target/release or CARNAX_BIN_DIR, a C and a C++
# compiler, and OpenSSL and zlib with headers. The source of librdkafka and its tests is part of the crate rdkafka-sys. It is built once, in
# target/librdkafka.
#
#   testing/kafka/librdkafka.sh                  all tests, about 10 minutes
#   testing/kafka/librdkafka.sh 0012 0081        single tests
#   CARNAX_KAFKA_SERVERS=127.0.0.1:9092 testing/kafka/librdkafka.sh 0012       with a running cluster, and the token in CARNAX_TOKEN if it is set
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

CRATE=rdkafka-sys@=4.11.1
target=$PWD/${CARGO_TARGET_DIR:-target}
build=$target/librdkafka
expected=$PWD/testing/kafka/librdkafka.txt
programs=$(cd "${CARNAX_BIN_DIR:-$target/release}" && pwd)

build_tests() {
  [[ -x $build/tests/test-runner ]] && return
  local scratch
  scratch=$(mktemp -d)
  # Outside of the workspace, so that its lock file does not change.
  (cd "$scratch" && cargo init --quiet --lib --name scratch && cargo add --quiet "$CRATE" && cargo vendor --quiet >/dev/null)
  mkdir -p "$target"
  rm -rf "$build"
  cp -r "$scratch/vendor/rdkafka-sys/librdkafka" "$build"
  rm -rf "$scratch"
  (
    cd "$build"
    # --disable-sasl removes only Kerberos.
    ./configure --disable-curl --disable-sasl --disable-optimization --disable-debug-symbols
    make -j"${JOBS:-2}" libs
    make -j"${JOBS:-2}" -C tests build
  ) >"$target/librdkafka.log" 2>&1 || { tail -n 40 "$target/librdkafka.log" >&2; return 1; }
}

start_servers() {
  local nodes node
  if [[ -z ${CARNAX_OBJECT_STORE:-} ]]; then
    touch "$folder/store"
    "$programs/carnax-s3-test-server" --listen "127.0.0.1:$port" >"$folder/store" &
    pids+=($!)
    until [[ $(wc -l <"$folder/store") -ge 3 ]]; do sleep 0.1; done
    # shellcheck source=/dev/null
    source "$folder/store"
  fi
  nodes=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)),127.0.0.1:$((port + 3))
  for node in 1 2 3; do
    "$programs/carnax-metadata-node" --node-listen "127.0.0.1:$((port + node))" --http-listen "127.0.0.1:$((port + 10 + node))" \
      --dir "$folder/node-$node" --bootstrap "$nodes" 2>"$folder/node-$node.log" &
    pids+=($!)
  done
  for node in 1 2; do
    # Kafka's own configuration for these tests has four partitions as well. A test expects that a changed topic configuration applies to all
    # brokers after a second.
    "$programs/carnax-frontend" --listen "127.0.0.1:$((port + 20 + node))" --metadata "$nodes" --topic-cache-ms 500 \
      --kafka-listen "127.0.0.1:$((port + 30 + node))" --kafka-auto-create-partitions 4 2>"$folder/frontend-$node.log" &
    pids+=($!)
    until curl --silent --fail --output /dev/null "http://127.0.0.1:$((port + 20 + node))/readyz"; do
      kill -0 "$!" || { cat "$folder/frontend-$node.log" >&2; return 1; }
      sleep 0.2
    done
  done
  servers=127.0.0.1:$((port + 31)),127.0.0.1:$((port + 32))
}

# On a loopback address, frontends require tokens as soon as they know that the cluster has one.
create_token() {
  local node
  token=$(curl --silent --show-error --fail --header 'content-type: application/json' \
    --data '{"grants":[{"operations":["admin"]}]}' "http://127.0.0.1:$((port + 21))/v1/tokens" | grep -oE 'carnax_[^"]+')
  for node in 1 2; do
    while curl --silent --fail --output /dev/null "http://127.0.0.1:$((port + 20 + node))/v1/topics"; do sleep 0.2; done
  done
}

stop_servers() {
  ((${#pids[@]} == 0)) || { kill "${pids[@]}" 2>/dev/null; wait "${pids[@]}"; } || true
}

# Prints the name and the state of each test with a number.
run_test() {
  local log=$build/tests/$1.log states
  (
    cd "$build/tests"
    export LD_LIBRARY_PATH=$build/src:$build/src-cpp RDKAFKA_TEST_CONF=$folder/test.conf TESTS=$1
    # After a failure, the runner aborts, and unwritten output would be lost.
    # With a broker of version 4, the runner skips the old message formats, and from 4.2 on it expects share groups.
    timeout 120 stdbuf -oL ./test-runner -p1 -Q -L -E -K -V 3.9.0
  ) >"$log" 2>&1 || true
  states=$(sed -nE 's/^\|[^ ]* ([0-9]{4}[^ ]*) +\| +(PASSED|FAILED|RUNNING) .*/\1 \2/p' "$log")
  if [[ -n $states ]]; then
    echo "$states"
  elif ! grep --quiet --text 'SUMMARY' "$log"; then
    echo "$1 UNFINISHED"
  fi
}

check_test() {
  local name state
  while read -r name state; do
    printf '%-45s %s\n' "$name" "$state"
    if [[ $state == PASSED ]]; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
    if [[ $state != PASSED ]] && ! grep --quiet --extended-regexp "^$name (fails|can fail): " "$expected"; then
      unexpected+=("$name")
    elif [[ $state == PASSED ]] && grep --quiet "^$name fails: " "$expected"; then
      echo "$name passes now: remove it from $expected"
    fi
  done < <(run_test "$1")
}

pids=()
port=${CARNAX_FIRST_PORT:-27400}
folder=$(mktemp -d)
trap 'stop_servers; rm -rf "$folder"' EXIT
build_tests
servers=${CARNAX_KAFKA_SERVERS:-}
[[ -n $servers ]] || start_servers
printf '%s\n' "bootstrap.servers=$servers" test.topic.random=true >"$folder/test.conf"

numbers=("$@")
# The tests from 8000 on are for manual use.
((${#numbers[@]})) || mapfile -t numbers < <(sed -nE 's/^ *_TEST\((0[0-9]{3}).*/\1/p' "$build/tests/test.c" | sort -u)
passed=0
failed=0
unexpected=()
with_token=()
token=${CARNAX_TOKEN:-}
for number in "${numbers[@]}"; do
  if (($# == 0)) && grep --quiet "^$number.* left out: " "$expected"; then continue; fi
  if [[ -z ${CARNAX_KAFKA_SERVERS:-} ]] && grep --quiet "^$number.* without a token: " "$expected"; then
    check_test "$number"
  else
    with_token+=("$number")
  fi
done
[[ -n ${CARNAX_KAFKA_SERVERS:-} ]] || create_token
if [[ -n $token ]]; then
  IFS=_ read -r _ token_id _ <<<"$token"
  printf '%s\n' security.protocol=SASL_PLAINTEXT "sasl.mechanism=${MECHANISM:-PLAIN}" "sasl.username=$token_id" "sasl.password=$token" \
    >>"$folder/test.conf"
fi
for number in "${with_token[@]}"; do check_test "$number"; done
echo "$passed of $((passed + failed)) tests passed."
if ((${#unexpected[@]})); then
  echo "Unexpected failures: ${unexpected[*]}. The logs are in $build/tests/." >&2
  exit 1
fi
