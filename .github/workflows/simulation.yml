# Runs fresh seeds of the simulation for an hour each night, and keeps the output of those that break a promise.
name: simulation

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions: { contents: read }
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - run: rustup toolchain install && cargo build --locked --release -p carnax-simulation
      - name: Run seeds
        timeout-minutes: 70
        shell: bash
        run: |
          target/release/carnax-simulation --count 1000000 --seconds 3600 --jobs "$(nproc)" --all --failures failures |
            grep --line-buffered -E '^(BROKEN|from seed)|broke a promise'
      # A seed has the same history only at the same commit.
      - if: failure()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: failed-seeds-${{ github.sha }}
          path: failures
