#!/usr/bin/env bash
# Programs that follow the manual of the last release still compile and run. They come from the history, and use the libraries of `.ci/run build`:
#
# - Its examples, and all Rust, TypeScript and Python blocks of its user manual and READMEs, compile or are type-checked.
# - Those that are whole programs and need only Carnax run against `carnax dev`.
#
# `testing/released/programs.sh [COMMIT]`. Needs .ci/install.sh and the build of .ci/typescript.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

CRATES=(anyhow bytes carnax futures lambda_runtime serde serde_json tokio tokio_util tracing tracing_subscriber)
REMINDERS=$'scheduled once: true\ncancelled in time: true\nreminding bob\ncancelled\ndone'

# Cargo would build the dependencies again for another workspace.
compile() {
  rustc --edition 2024 --cap-lints allow "${libraries[@]}" --out-dir "$scratch" "$@"
}

# eventually EXPECTED COMMAND...: waits until the command prints this.
eventually() {
  local deadline=$((SECONDS + 90)) actual
  until actual=$("${@:2}") && [[ $actual == "$1" ]]; do
    ((SECONDS < deadline)) || { printf '%s\nexpected: %s\nactual: %s\n' "${*:2}" "$1" "$actual" >&2; return 1; }
    sleep 0.2
  done
}

counted() {
  ./consume counts "$CARNAX_ENDPOINT" | sed 's/.*"count":\([0-9]*\).*/\1/' | awk '{ sum += $1 } END { print sum }'
}

# greets COMMAND...: runs the first program of the tutorial, a worker.
greets() {
  local worker
  touch "$scratch/greeting"
  "$@" >"$scratch/greeting" &
  worker=$!
  eventually "hello ada" cat "$scratch/greeting"
  kill "$worker"
  wait "$worker"
  rm "$scratch/greeting"
}

check_rust() {
  local source counter
  for source in "$scratch"/sdk/examples/*/src/main.rs "$scratch"/blocks/*.rs; do
    compile --crate-type lib --emit metadata "$source"
  done
  for source in "$scratch"/sdk/examples/*.rs "$scratch"/blocks/{sdk_readme,docs_tutorials_job_queue}_1.rs; do
    compile "$source"
  done

  cd "$scratch"
  ./sdk_readme_1 | diff <(echo 1 hat) -
  ./reminders | diff <(echo "$REMINDERS") -
  greets ./docs_tutorials_job_queue_1
  seq 100 | ./produce numbers "$CARNAX_ENDPOINT"
  ./consume numbers "$CARNAX_ENDPOINT" | diff <(seq 100) -
  touch tail.out group.out
  ./tail numbers "$CARNAX_ENDPOINT" >tail.out &
  eventually "$(seq 91 100)" cut --fields 2 tail.out
  ./group printers numbers "$CARNAX_ENDPOINT" >group.out &
  eventually "$(seq 100)" cut --fields 2 group.out
  ./atomic_append 0 1 250 "$CARNAX_ENDPOINT"
  ./atomic_append 1 2 100 "$CARNAX_ENDPOINT"
  ./consume accounts "$CARNAX_ENDPOINT" | sort --numeric-sort | diff <(printf '%s\n' -250 -100 100 250) -
  ./produce counts "$CARNAX_ENDPOINT" </dev/null
  ./count_carriers --endpoint "$CARNAX_ENDPOINT" --from numbers &
  counter=$!
  eventually 100 counted
  kill "$counter"
  wait "$counter"
}

check_typescript() {
  local client=$PWD/sdk/typescript source
  cd "$scratch/sdk/typescript"
  rm -r src test bench
  mkdir readme node_modules
  cp "$scratch"/blocks/*.ts readme
  for source in "$scratch"/blocks/*.js; do
    if grep --quiet "from 'carnax'" "$source"; then
      cp "$source" "readme/$(basename "$source" .js).ts"
    else
      node --check "$source"
    fi
  done
  # With its name, the package would import itself.
  echo '{ "type": "module" }' >package.json
  ln --symbolic "$client" node_modules/carnax
  ln --symbolic "$client/node_modules/@types" node_modules/
  "$client/node_modules/.bin/tsc" --skipLibCheck

  node dist/examples/event-log.js | grep --count ' 1041 hat$' | diff <(echo 1) -
  node dist/examples/cron.js | tail --lines 1 | diff <(echo 1 orders processed) -
  node dist/examples/cron.js | diff <(echo 0 orders processed) -
  node dist/examples/reminders.js | diff <(echo "$REMINDERS") -
  greets node dist/readme/docs_tutorials_job_queue_1.js
}

# The package of the current tree is installed among the tools.
check_python() {
  local root=$PWD
  cd "$scratch"
  # The blocks have no annotations, and those of other libraries are not under test.
  MYPYPATH=$root/sdk/python/src mypy --config-file '' --cache-dir /dev/null --no-site-packages --ignore-missing-imports --check-untyped-defs \
    --disable-error-code var-annotated blocks/*.py sdk/python/examples/*.py

  python3 blocks/sdk_python_readme_1.py | diff <(echo 1041 hat) -
  python3 blocks/docs_log_python_1.py
  python3 "$root/testing/tutorials/main.py" "$programs" docs/tutorials/job-queue.md docs/log/{one-key,python-streams}.md docs/queues/{fastapi,outbox}.md
}

# check LANGUAGE: each has its own cluster, because their programs use the same names.
check() (
  start_dev
  extract "$release" "$scratch" README.md docs sdk
  python3 testing/released/manual.py "$scratch"
  "check_${1,,}"
  echo "The $1 programs of $release work."
)

release=${1:-${RELEASES[-1]}}
has_history "$release" || { offline "the programs of $release (this clone lacks the commit: git fetch --unshallow)"; exit; }
[[ -n ${CARNAX_BIN_DIR:-} ]] || build_programs test
[[ -f $programs/libraries.txt ]] || { echo "missing list of libraries: $programs/libraries.txt; run .ci/run build" >&2; exit 1; }
libraries=("$programs"/build/*/*/out)
libraries=("${libraries[@]/#/-Ldependency=}")
while read -r library; do
  [[ $library =~ /lib([a-z0-9_]+)[^/]*$ && " ${CRATES[*]} " == *" ${BASH_REMATCH[1]} "* ]] || continue
  libraries+=(--extern "${BASH_REMATCH[1]}=$library")
done <"$programs/libraries.txt"

check Rust
if has node; then check TypeScript; else left_out "the TypeScript programs of $release (there is no Node.js)"; fi
if has mypy curl; then check Python; else left_out "the Python programs of $release (there is no mypy or curl)"; fi
