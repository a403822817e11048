#!/usr/bin/env bash
# The schema registry with real serializers: see main.py. Needs a debug build and the tools of .ci/install.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

export NODE_PATH=$target/ci-tools/schemas/node_modules
if [[ -d $NODE_PATH ]] && python3 -c 'import confluent_kafka, fastavro' 2>/dev/null; then
  python3 testing/schemas/main.py "$programs"
else
  left_out "the serializers (their packages for Python or Node.js are missing)"
fi
