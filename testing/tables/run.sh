#!/usr/bin/env bash
# Installs Debezium and the engines once, and runs main.py with the same arguments. Needs a debug build and the tools of .ci/install.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

[[ " $* " == *" --short "* ]] || uv pip install --quiet --python "$target/ci-tools/bin/python" chdb==4.6.0 polars==2.2.0
if [[ " $* " != *" --without-java "* ]]; then
  testing/kafka/interop/install.sh java engines
  if [[ ! -f $target/ci-clients/java/installed || ! -f $target/ci-clients/engines/installed ]]; then
    left_out "Debezium, Spark and Trino (their installation has failed)"
    set -- --without-java "$@"
  fi
fi
python3 testing/tables/main.py "$programs" "$@"
