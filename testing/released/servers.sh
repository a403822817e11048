#!/usr/bin/env bash
# Provides the servers of a release, and prints their folder: `testing/released/servers.sh COMMIT [carnax] [carnax-lambda]`, optionally with these programs.
# It prints no folder if this clone lacks the release.
#
#   CARNAX_RELEASED_DIR=../shared/released   one folder for each release, with its servers: carnax-metadata-node.xz and carnax-frontend.xz.
#                                            Other programs are built from the history, once
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

release=${1:?the commit of a release, from testing/released/releases.txt}
packed=${CARNAX_RELEASED_DIR:-../shared/released}/$release
servers=$target/released/$release
wanted=(carnax-metadata-node carnax-frontend "${@:2}")

unpack() {
  local server
  for server in "${wanted[@]}"; do
    [[ ! -x $servers/$server ]] || continue
    xz --decompress --stdout "$packed/$server.xz" >"$servers/$server"
    chmod +x "$servers/$server"
  done
}

build() {
  extract "$release" "$servers/source"
  local packages=("${wanted[@]/%carnax/carnax-cli}")
  (cd "$servers/source" && RUSTC_WORKSPACE_WRAPPER='' cargo build "${packages[@]/#/--package=}" --quiet --locked --target-dir target)
  mv "${wanted[@]/#/$servers/source/target/debug/}" "$servers"
  rm -rf "$servers/source"
}

mkdir -p "$servers"
# Several suites ask for the same release at once.
exec 9>"$servers/lock"
flock 9
if [[ ! -x $servers/${wanted[-1]} ]]; then
  if [[ -f $packed/${wanted[-1]}.xz ]]; then
    unpack
  elif has_history "$release"; then
    build
  else
    offline "the servers of $release (this clone lacks the commit: git fetch --unshallow)" >&2
    exit
  fi
fi
echo "$servers"
