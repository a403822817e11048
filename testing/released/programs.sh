#!/usr/bin/env bash
# Programs that were written for a release still compile and run. They come from the history, and use the libraries of `.ci/run build`:
#
# - The examples of the Rust SDK and of the TypeScript client run against `carnax dev`.
# - So do the example of the Python README and the tutorial of the job queue.
# - The tests of the SDK and of the formats, and the examples of the TypeScript README, only compile. The Python worker is only type-checked.
#
# `testing/released/programs.sh [COMMIT...]` checks all releases by default. Needs .ci/install.sh and the build of .ci/typescript.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

CRATES=(anyhow bytes carnax carnax_core carnax_test_certificates carnax_test_support futures http http_body_util hyper hyper_util proptest rmp_serde
  rustls serde serde_json tokio tokio_rustls tokio_util crc32c flate2 kafka_protocol lz4_flex snap zstd)

# Cargo would build the dependencies again for another workspace.
compile() {
  CARGO_MANIFEST_DIR=. rustc --edition 2024 --cap-lints allow "${libraries[@]}" --out-dir "$scratch" "$@"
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

check_rust() {
  local source counter
  for source in "$scratch"/sdk/examples/*.rs; do
    compile "$source"
  done
  # Version 0.2 added fields to structs of version 0.1.
  if [[ $release != "${RELEASES[0]}" ]]; then
    for source in "$scratch"/{sdk,core,crates/core}/tests/*/main.rs; do
      [[ ! -f $source ]] || compile --test --emit metadata "$source"
    done
  fi
  cd "$scratch"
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
  jobs -p | grep --invert-match --line-regexp "$dev" | xargs sh -c 'kill "$@"' sh
}

check_typescript() {
  local client=$1
  cd "$scratch/sdk/typescript"
  node test/readme.js
  rm -r src test bench
  # Under its former name, the package would import itself.
  echo '{ "type": "module" }' >package.json
  mkdir node_modules
  ln --symbolic "$client" node_modules/carnax
  ln --symbolic "$client/node_modules/@types" node_modules/
  "$client/node_modules/.bin/tsc" --skipLibCheck
  node dist/examples/event-log.js | grep --count ' 1041 hat$' | diff <(echo 1) -
  node dist/examples/cron.js | tail --lines 1 | diff <(echo 1 orders processed) -
  node dist/examples/cron.js | diff <(echo 0 orders processed) -
}

# The package of the current tree is installed among the tools.
check_python() {
  local root=$1
  cd "$scratch"
  # shellcheck disable=SC2016 # The backticks are those of Markdown.
  sed -n '/^```python$/,/^```$/{/^```/!p}' sdk/python/README.md >readme.py
  mypy --config-file "$root/.ci/mypy.ini" --cache-dir /dev/null readme.py testing/sdks/driver.py
  # The TypeScript examples have used the same name.
  "$programs/carnax" topic delete orders </dev/null
  python3 readme.py | diff <(echo 1041 hat) -
  # Versions up to 0.5 print the plural after a count of 1.
  sed -E 's/\b1 (dead letter|record)s\b/1 \1/' "$(find docs -name job-queue.md)" >tutorial.md
  python3 "$root/testing/tutorials/main.py" "$programs" tutorial.md
}

check_release() {
  local root=$PWD
  start_dev
  extract "$release" "$scratch"
  check_rust
  echo "The Rust programs of $release work."
  [[ -d sdk/typescript ]] || return 0
  has node || { left_out "the TypeScript programs of $release (there is no Node.js)"; return; }
  check_typescript "$root/sdk/typescript"
  echo "The TypeScript programs of $release work."
  [[ -d $scratch/sdk/python ]] || return 0
  has mypy || { left_out "the Python programs of $release (there is no mypy)"; return; }
  check_python "$root"
  echo "The Python programs of $release work."
}

[[ -n ${CARNAX_BIN_DIR:-} ]] || build_programs test
[[ -f $programs/libraries.txt ]] || { echo "missing list of libraries: $programs/libraries.txt; run .ci/run build" >&2; exit 1; }
libraries=("$programs"/build/*/*/out)
libraries=("${libraries[@]/#/-Ldependency=}")
while read -r library; do
  [[ $library =~ /lib([a-z0-9_]+)[^/]*$ && " ${CRATES[*]} " == *" ${BASH_REMATCH[1]} "* ]] || continue
  libraries+=(--extern "${BASH_REMATCH[1]}=$library")
done <"$programs/libraries.txt"
(($#)) || set -- "${RELEASES[@]}"
for release; do
  if has_history "$release"; then
    (check_release)
  else
    offline "the programs of $release (this clone lacks the commit: git fetch --unshallow)"
  fi
done
