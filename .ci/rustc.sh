#!/usr/bin/env bash
# Compiles a crate of the workspace, and then checks it with clippy and rustdoc. Cargo calls it with the command of the compiler
# (RUSTC_WORKSPACE_WRAPPER). `cargo clippy` and `cargo doc` find the same, but cannot use the compiled dependencies and check them all again.
set -euo pipefail
# Cargo also asks for the version and the properties of the compiler.
[[ $* == *--emit=* ]] || exec "$@"

tools=$("$1" --print sysroot)/bin
# Clippy can compile too, which saves a pass. Its code differs a little from the compiler's, so programs and libraries do not use this.
[[ " $* " != *" --test "* ]] || exec "$tools/clippy-driver" "${@:2}" --deny warnings

"$@"

shift
arguments=()
while (($#)); do
  case $1 in
    --out-dir) shift ;;
    --emit=*) ;;
    # Cargo would take the files of the checks for those of the compiler.
    --json=*) arguments+=("${1/,artifacts/}") ;;
    *) arguments+=("$1") ;;
  esac
  shift
done
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
arguments+=(--out-dir "$scratch" --deny warnings)

"$tools/clippy-driver" "${arguments[@]}" --emit metadata
# `.ci/run rustdoc` and the long tier check the other crates too.
case " ${arguments[*]} " in
  *" sdk/src/lib.rs "* | *" crates/core/src/lib.rs "*) "$tools/rustdoc" "${arguments[@]}" ;;
esac
