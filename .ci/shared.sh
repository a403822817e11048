# shellcheck shell=bash
# What the scripts of the checks have in common. They source this file, which changes to the root of the repository.
# Links are resolved, so that $PWD agrees with $target and with the paths that Cargo reports.
cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.." || exit

target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
# For the package testing/harness.
export PYTHONPATH=$PWD/testing
# uv installs no bytecode. Without this cache, each script would compile all its libraries again.
export PYTHONPYCACHEPREFIX=${PYTHONPYCACHEPREFIX:-$target/pycache}
unset PYTHONDONTWRITEBYTECODE
# The programs under test.
programs=$(realpath --canonicalize-missing "${CARNAX_BIN_DIR:-$target/debug}")
PATH=$target/ci-tools/bin:$PATH
# shellcheck disable=SC2034
mapfile -t RELEASES < <(cut --delimiter ' ' --fields 1 testing/released/releases.txt)

has() {
  local program
  for program; do
    command -v "$program" >/dev/null || return
  done
}

# .ci/install.sh writes this file, which names a mirror of the providers. Without micromamba, Terraform downloads them.
! has micromamba || export TF_CLI_CONFIG_FILE=$target/ci-tools/terraform.rc
export CHECKPOINT_DISABLE=1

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

# build_programs test|optimized: builds all programs, and lists their libraries in libraries.txt beside them.
build_programs() {
  local messages
  messages=$(cargo build --workspace --bins --examples --profile "$1" --message-format json-render-diagnostics) || return
  # Build scripts and macros have unoptimized copies of some libraries, whose names would be ambiguous.
  [[ $1 == test ]] || messages=$(grep --invert-match '"opt_level":"0"' <<<"$messages")
  grep --only-matching '/[^"]*\.rlib' <<<"$messages" | sort --unique >"$target/${1/test/debug}/libraries.txt"
}

# extract RELEASE FOLDER [PATH...]: the files of a release, from the history.
extract() {
  mkdir -p "$2"
  git archive "$1" "${@:3}" | tar --extract --directory "$2"
}

has_history() {
  git cat-file -e "$1^{commit}" 2>/dev/null
}

install_typescript_tools() {
  [[ sdk/typescript/node_modules/.package-lock.json -nt sdk/typescript/package-lock.json ]] ||
    npm ci --prefix sdk/typescript --no-audit --no-fund --loglevel error
}

# Starts `carnax dev` in the new folder $scratch, and sets CARNAX_ENDPOINT and $kafka_servers. Both end with this shell, like its other jobs.
start_dev() {
  scratch=$(mktemp -d)
  touch "$scratch/endpoint" "$scratch/log"
  "$programs/carnax" dev --dir "$scratch/data" --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 \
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
