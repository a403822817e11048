#!/usr/bin/env bash
# Checks the TypeScript client: `.ci/typescript.sh [package] [build] [test]`, all by default. The tests need the program carnax.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/shared.sh"

# npm installs only the root of a git repository, so package.json there describes the same package. This uses the last commit.
check_package() {
  npm run --prefix sdk/typescript lint
  application=$(mktemp -d)
  trap 'rm -rf "$application"' EXIT
  npm install --prefix "$application" --no-audit --no-fund --loglevel error "git+file://$PWD"
  cd "$application"
  test -f node_modules/carnax/sdk/typescript/dist/src/index.d.ts
  node --input-type=module --eval 'import { Carnax } from "carnax"; new Carnax().topic("orders");'
}

check_build() {
  node sdk/typescript/test/readme.js
  npm run --prefix sdk/typescript build
}

# `npm test` would write the compiled files again, while other suites read them.
check_test() {
  has chromium || left_out "the TypeScript client in a browser (there is no Chromium)"
  python3 -c 'import confluent_kafka' 2>/dev/null || left_out "the TypeScript client beside a transaction (there is no Kafka client for Python)"
  cd sdk/typescript
  CARNAX_BIN_DIR=$programs node --test --test-concurrency=3 dist/test/*.test.js
}

has npm || { left_out "the TypeScript client (there is no npm)"; exit; }
install_typescript_tools
(($#)) || set -- package build test
for part; do
  ("check_$part")
done
