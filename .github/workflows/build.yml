# Tests each change. For a version tag, or when started by hand, it also builds the files of a
# release and keeps them as an artifact of the run. It publishes nothing.
# The system tests need Debian and root, so only .ci/run has them.
name: Build

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the programs that the tests use
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends faketime python3-urllib3 redis-server
          conda create --quiet --yes --prefix ~/valkey --override-channels --channel conda-forge valkey-server=9
          sudo ln -s ~/valkey/bin/valkey-server /usr/local/bin
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rustfmt
      - run: cargo fmt --all --check
      - run: cargo test --locked
      - run: cargo test-long

  manual:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: scripts/manual
      - uses: actions/upload-artifact@v6
        with:
          name: manual
          path: target/manual
          if-no-files-found: error

  release-files:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    needs: [test, manual]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: scripts/release ${TAG:+--tag "$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - run: scripts/package-check --debug
      - uses: actions/upload-artifact@v6
        with:
          name: release-files
          path: target/release-files
          if-no-files-found: error
