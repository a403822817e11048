# shellcheck shell=bash
# What the scripts of the checks have in common. They source this file, which changes to the root of the repository.
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
# For the package testing/harness.
export PYTHONPATH=$PWD/testing PYTHONDONTWRITEBYTECODE=1
# The commits of versions 0.1, 0.2 and 0.3.
# shellcheck disable=SC2034
RELEASES=(ccc5319 0d737fb 2b60981)

has() {
  local program
  for program; do
    command -v "$program" >/dev/null || return
  done
}

# Prints a result, and adds it to the summary of .ci/run.
report() {
  printf '%-8s %s\n' "$1" "$2" | tee --append "${CARNAX_CI_SUMMARY:-/dev/null}"
}

# A check that this machine cannot run. With CI=true, .ci/run fails at its end.
left_out() {
  report "left out" "${CARNAX_CI_STEP:+$CARNAX_CI_STEP: }$1"
}

# A check that needs the internet. It never fails a run.
offline() {
  report offline "${CARNAX_CI_STEP:+$CARNAX_CI_STEP: }$1"
}

# Prints the files of the test build whose names match a regular expression.
built() {
  cargo test --workspace --no-run --quiet --message-format json | grep --only-matching --extended-regexp "/[^\"]*/$1\"" | tr --delete '"' | sort --unique
}

# extract RELEASE FOLDER [PATH...]: the files of a release, from the history.
extract() {
  mkdir -p "$2"
  git archive "$1" "${@:3}" | tar --extract --directory "$2"
}

has_history() {
  git cat-file -e "$1^{commit}" 2>/dev/null
}

has_kafka_clients() {
  python3 -c 'import aiokafka, confluent_kafka, kafka' 2>/dev/null
}

install_typescript_tools() {
  [[ sdk/typescript/node_modules/.package-lock.json -nt sdk/typescript/package-lock.json ]] ||
    npm ci --prefix sdk/typescript --no-audit --no-fund --loglevel error
}

# Starts `carnax dev` in the new folder $scratch, and sets CARNAX_ENDPOINT and $kafka_servers. Both end with this shell, like its other jobs.
start_dev() {
  scratch=$(mktemp -d)
  touch "$scratch/endpoint" "$scratch/log"
  "${CARNAX_BIN_DIR:-$target/debug}/carnax" dev --dir "$scratch/data" --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 \
    >"$scratch/endpoint" 2>"$scratch/log" &
  dev=$!
  trap 'jobs -p | xargs sh -c "kill \$*" sh 2>/dev/null || true; wait; rm -rf "$scratch"' EXIT
  until [[ -s $scratch/endpoint ]] && grep --quiet '^Kafka clients: ' "$scratch/log"; do
    check_dev
    sleep 0.1
  done
  # shellcheck source=/dev/null
  source "$scratch/endpoint"
  # shellcheck disable=SC2034
  kafka_servers=$(sed -n 's/^Kafka clients: bootstrap.servers=//p' "$scratch/log")
}

check_dev() {
  kill -0 "$dev" || { cat "$scratch/log" >&2; exit 1; }
}
