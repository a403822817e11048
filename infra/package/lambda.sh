#!/usr/bin/env bash
# Builds the package of a Lambda function: a zip with the program `bootstrap`.
#
#   infra/package/lambda.sh [ZIP]        (default: target/lambda/carnax-lambda-ARCHITECTURE.zip)
#
# PACKAGE selects another function of this workspace, such as carnax-woken-consumer. PROFILE=dev packages a debug build.
# ARCHITECTURE is x86_64 or arm64, by default that of this machine. PROGRAM packages a program that was built before.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

package=${PACKAGE:-carnax-lambda}
program=${PROGRAM:-$(infra/package/build.sh "${ARCHITECTURE:-}" --quiet -p "$package" --bin "$package")/$package}
architecture=$(infra/scripts/architecture.sh "$program")
python3 infra/deploy/linux_program.py package "$program" "${1:-${CARGO_TARGET_DIR:-target}/lambda/$package-$architecture.zip}"
