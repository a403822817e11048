#!/usr/bin/env bash
# Builds the programs as a release does, and prints their folder. Those for Linux run on Amazon Linux 2023, whichever Linux or Mac builds them.
#
#   infra/package/build.sh [x86_64|arm64|macos] [OPTION OF CARGO…]      (default: Linux with the architecture of this machine)
#
# PROFILE=dev builds without optimization. The linker, Zig, is installed from PyPI into the build folder, unless cargo-zigbuild is in PATH.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

GLIBC=2.34
ZIGBUILD=0.24.1
ZIG=0.17.1

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

install_linker() {
  local tools=$folder/zigbuild-$ZIGBUILD-$ZIG
  if [[ ! -e $tools/installed ]]; then
    python3 -m venv --clear "$tools" || fail "failed to create a Python environment: install Python 3 with venv (Debian and Ubuntu: python3-venv)"
    "$tools/bin/pip" install --quiet --disable-pip-version-check "cargo-zigbuild==$ZIGBUILD" "ziglang==$ZIG"
    touch "$tools/installed"
  fi
  PATH=$tools/bin:$PATH
}

case ${1:-$(uname -m)} in
  x86_64) target=x86_64-unknown-linux-gnu ;;
  arm64 | aarch64) target=aarch64-unknown-linux-gnu ;;
  macos) target=aarch64-apple-darwin ;;
  *) fail "unsupported target ${1:-$(uname -m)}: expected x86_64, arm64 or macos" ;;
esac
[[ $target != *darwin || $(uname) == Darwin ]] || fail "programs for macOS can be linked only on a Mac"
[[ -f Cargo.toml ]] || fail "no sources in $PWD: run this script in a clone of the repository"
command -v cargo >/dev/null || fail "cargo not found: install rustup (https://rustup.rs)"
[[ -d $(rustc --print target-libdir --target "$target") ]] || rustup target add "$target" >&2

profile=${PROFILE:-production}
mkdir -p "${CARGO_TARGET_DIR:-target}"
folder=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)
options=(--locked --profile "$profile" "${@:2}")
(($# > 1)) || options+=(--features "carnax-frontend/opentelemetry,carnax-metadata-node/opentelemetry")
# Only the linker can strip the programs of another system.
export CARGO_PROFILE_PRODUCTION_STRIP=${CARGO_PROFILE_PRODUCTION_STRIP:-symbols}
if [[ $target == *darwin ]]; then
  MACOSX_DEPLOYMENT_TARGET=11.0 cargo build "${options[@]}" --target "$target" >&2
else
  command -v cargo-zigbuild >/dev/null || install_linker >&2
  # The linker opens all libraries at once, and macOS allows 256 open files by default.
  [[ $(ulimit -n) != 256 ]] || ulimit -n 4096
  cargo zigbuild "${options[@]}" --target "$target.$GLIBC" >&2
fi
[[ $profile != dev ]] || profile=debug
echo "$folder/$target/$profile"
