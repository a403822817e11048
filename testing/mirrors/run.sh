#!/usr/bin/env bash
# Runs main.py with the same arguments. Needs a debug build and the tools of .ci/install.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

python3 testing/mirrors/main.py "$programs" "$@"
