#!/usr/bin/env bash
# Installs what machines.py needs, and runs it with the same arguments: `testing/packages/machines.sh PACKAGE.deb`.
# Needs root on Debian 12, and micromamba.
set -euo pipefail
package=$(realpath "${1:?missing argument: the Debian package}")
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

testing/packages/install.sh
if ! has systemd-nspawn; then
  apt-get update --quiet=2
  DEBIAN_FRONTEND=noninteractive apt-get install --quiet=2 --yes --no-install-recommends systemd-container
fi
PATH=$PATH:$target/packages/conda/bin python3 testing/packages/machines.py "$package" --folder "$target/machines" "${@:2}"
