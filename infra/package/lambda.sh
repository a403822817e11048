#!/usr/bin/env bash
# Builds the package of a Lambda function: a zip with the program `bootstrap`, for the architecture of this machine.
#
#   infra/package/lambda.sh [ZIP]        (default: target/lambda/carnax-lambda-ARCHITECTURE.zip)
#
# PACKAGE selects another function of this workspace, such as carnax-woken-consumer. PROFILE=dev packages a debug build.
# PROGRAM packages a program that was built before, for any architecture.
# For other architectures, use `cargo lambda build --release --arm64`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

fail() {
  echo "lambda.sh: $*" >&2
  exit 1
}

case $(uname -sm) in
  "Linux x86_64" | "Linux aarch64") ;;
  *) fail "unsupported system $(uname -sm), expected Linux on x86_64 or arm64: use cargo lambda (https://www.cargo-lambda.info)" ;;
esac
for tool in objdump python3; do
  command -v "$tool" >/dev/null || fail "$tool not found: install binutils and Python 3"
done

package=${PACKAGE:-carnax-lambda}
profile=${PROFILE:-production}
folder=${CARGO_TARGET_DIR:-target}
program=${PROGRAM:-}
if [[ -z $program ]]; then
  cargo build --quiet --profile "$profile" -p "$package" --bin "$package"
  program=$folder/$([[ $profile == dev ]] && echo debug || echo "$profile")/$package
fi

architecture=$(infra/scripts/architecture.sh "$program")
newest=$(infra/scripts/glibc.sh "$program")

zip=${1:-$folder/lambda/$package-$architecture.zip}
mkdir -p "$(dirname "$zip")"
# The zip is reproducible, so that Terraform detects a change only if the program has changed.
python3 - "$program" "$zip" "$architecture" <<'PYTHON'
import sys, zipfile

program, path, architecture = sys.argv[1:]
entry = zipfile.ZipInfo("bootstrap", (1980, 1, 1, 0, 0, 0))
entry.external_attr = 0o755 << 16
entry.compress_type = zipfile.ZIP_DEFLATED
with open(program, "rb") as source, zipfile.ZipFile(path, "w") as archive:
    # The Terraform modules compare the name of the first entry with the architecture of the function.
    marker = zipfile.ZipInfo(f"built-for-{architecture}", entry.date_time)
    marker.external_attr = 0o644 << 16
    archive.writestr(marker, b"")
    archive.writestr(entry, source.read(), compresslevel=9)
PYTHON
printf '%s  %s  %d bytes (program: %d), glibc %s\n' "$zip" "$architecture" "$(stat -c %s "$zip")" "$(stat -c %s "$program")" "$newest"
