# Publishes a release: push a tag such as v0.2.0, after the version in Cargo.toml. Started by hand, it builds and tests without publishing.
# Such a run on the main branch also fills the cache for the tag.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

env:
  REGISTRY: ghcr.io/${{ github.repository_owner }}

jobs:
  checks:
    permissions: { contents: read }
    uses: ./.github/workflows/checks.yml
    with: { refuse-flaky: true }

  programs:
    strategy:
      matrix:
        include:
          - { target: x86_64, runner: ubuntu-24.04 }
          - { target: arm64, runner: ubuntu-24.04-arm }
          # It has memory for only one optimizing linker.
          - { target: macos, runner: macos-15, jobs: 1 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions: { contents: read }
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            ~/.cargo/registry
            target/production
            target/*/production
          key: programs-${{ matrix.target }}-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}
          restore-keys: programs-${{ matrix.target }}-
      - name: Build the programs
        run: |
          rustup toolchain install
          built=$(infra/package/build.sh "$BUILD_FOR")
          mkdir programs
          cp "$built"/carnax{,-frontend,-lambda,-metadata-node} programs/
        env:
          BUILD_FOR: ${{ matrix.target }}
          CARGO_BUILD_JOBS: ${{ matrix.jobs || 'default' }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with: { name: "programs-${{ matrix.target }}", path: programs, if-no-files-found: error }

  packages:
    needs: programs
    strategy:
      matrix:
        include:
          - { architecture: x86_64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm, clients: skip, macos: target/programs-macos }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions: { contents: read }
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: programs-*, path: target }
      - run: rustup toolchain install && infra/package/release.sh
        env:
          PROGRAMS: target/programs-${{ matrix.architecture }}
          MACOS_PROGRAMS: ${{ matrix.macos }}
          CLIENTS: ${{ matrix.clients }}
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - run: testing/packages/run.sh target/dist
      - name: Install the Debian package, and use its servers
        run: |
          sudo apt-get install --yes ./target/dist/carnax_*.deb
          sudo systemctl start carnax-metadata-node carnax-frontend
          timeout 60 sh -c 'until carnax doctor; do sleep 1; done'
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: release-${{ matrix.architecture }}
          path: target/dist
          if-no-files-found: error

  macos:
    needs: packages
    runs-on: macos-15
    timeout-minutes: 20
    permissions: { contents: read }
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: release-arm64, path: target/dist }
      - run: testing/packages/run.sh target/dist

  images:
    needs: [checks, macos]
    strategy:
      matrix:
        include:
          - { architecture: x86_64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions: { contents: read, packages: write }
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { name: "release-${{ matrix.architecture }}", path: target/dist }
      - name: Build the image from the archive, and run it
        run: |
          tar --extract --file target/dist/carnax-*-linux.tar.gz --strip-components 1
          docker build --file infra/docker/carnax.Dockerfile --tag carnax:local \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm carnax:local demo
          docker compose --file infra/compose.yaml up --no-build --wait
          ./carnax doctor --endpoint http://127.0.0.1:8081
      - name: Push it
        if: github.ref_type == 'tag'
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          name=${REGISTRY,,}/carnax:${GITHUB_REF_NAME#v}-$ARCHITECTURE
          docker tag carnax:local "$name"
          docker push "$name"
        env:
          ARCHITECTURE: ${{ matrix.architecture }}
          TOKEN: ${{ github.token }}

  chart:
    if: github.ref_type == 'tag'
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: { contents: read, packages: write }
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: { persist-credentials: false }
      - name: Join the images of all architectures, and publish the chart
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          name=${REGISTRY,,}/carnax:${GITHUB_REF_NAME#v}
          docker buildx imagetools create --tag "$name" "$name-x86_64" "$name-arm64"
          sed --in-place "s|^  registry: .*|  registry: ${REGISTRY,,}|" infra/chart/values.yaml
          helm package infra/chart
          helm push "carnax-${GITHUB_REF_NAME#v}.tgz" "oci://${REGISTRY,,}/charts"
        env:
          TOKEN: ${{ github.token }}

  publish:
    if: github.ref_type == 'tag'
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: { contents: write }
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with: { pattern: release-*, path: built }
      - name: Join the files of all architectures
        run: |
          mkdir release
          mv built/*/carnax* release/
          cat built/*/SHA256SUMS >release/SHA256SUMS
          cd release
          sha256sum --check SHA256SUMS
      - name: Publish them
        run: |
          gh release create "$TAG" --repo "$GITHUB_REPOSITORY" --verify-tag --title "Carnax ${TAG#v}" \
            --notes "Changes: $GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$TAG/CHANGELOG.md" release/*
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.ref_name }}
