#!/usr/bin/env bash
# Checks the TypeScript client with target/debug/carnax. CARNAX_BROWSER=skip leaves out the test in Chromium.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

target=$(realpath "${CARGO_TARGET_DIR:-target}")
export CARNAX_BIN="${CARNAX_BIN:-$target/debug/carnax}"

cd sdk/typescript
npm ci --no-audit --no-fund --loglevel error
npm run lint
npm test

# npm installs only the root of a git repository, so package.json there describes the same package. This uses the last commit.
if ! repository=$(git rev-parse --show-toplevel); then
  echo "left out: the installation from a git URL"
  exit 0
fi
application=$(mktemp -d)
trap 'rm -rf "$application"' EXIT
npm install --prefix "$application" --no-audit --no-fund --loglevel error "git+file://$repository"
cd "$application"
test -f node_modules/carnax/sdk/typescript/dist/src/index.d.ts
node --input-type=module --eval 'import { Carnax } from "carnax"; new Carnax().topic("orders");'
