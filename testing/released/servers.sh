#!/usr/bin/env bash
# Provides the servers of a release, and prints their folder: `testing/released/servers.sh COMMIT`.
# It prints no folder if this clone lacks the release.
#
#   CARNAX_RELEASED_DIR=../shared/released   one folder for each release, with its servers: carnax-metadata-node.xz and carnax-frontend.xz.
#                                            Other releases are built from the history, once
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

release=${1:?the commit of a release, from testing/released/releases.txt}
packed=${CARNAX_RELEASED_DIR:-../shared/released}/$release
servers=$target/released/$release

unpack() {
  local server
  for server in carnax-metadata-node carnax-frontend; do
    xz --decompress --stdout "$packed/$server.xz" >"$servers/$server"
    chmod +x "$servers/$server"
  done
}

build() {
  extract "$release" "$servers/source"
  (cd "$servers/source" && RUSTC_WORKSPACE_WRAPPER='' cargo build -p carnax-metadata-node -p carnax-frontend --quiet --locked --target-dir target)
  mv "$servers"/source/target/debug/{carnax-metadata-node,carnax-frontend} "$servers"
  rm -rf "$servers/source"
}

mkdir -p "$servers"
# Several suites ask for the same release at once.
exec 9>"$servers/lock"
flock 9
if [[ ! -x $servers/carnax-frontend ]]; then
  if [[ -d $packed ]]; then
    unpack
  elif has_history "$release"; then
    build
  else
    offline "the servers of $release (this clone lacks the commit: git fetch --unshallow)" >&2
    exit
  fi
fi
echo "$servers"
