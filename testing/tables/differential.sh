#!/usr/bin/env bash
# Installs Debezium and the databases once, and runs the differential test of change data capture; --help lists its options.
# Needs the tools of .ci/install.sh, and micromamba for MySQL, MongoDB, Spark and Trino.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

parts=(java postgres)
[[ " $* " == *" --databases postgres -"* || $* == *"--databases postgres" ]] || parts+=(databases)
[[ " $* " != *" --engines "* ]] || parts+=(engines)
testing/kafka/interop/install.sh "${parts[@]}"
for part in "${parts[@]}"; do
  [[ -f $target/ci-clients/$part/installed ]] || { left_out "the differential test (the installation of the part $part has failed)"; exit 0; }
done
PYTHONPATH=$PYTHONPATH:testing/tables python3 -m differential "$programs" "$@"
