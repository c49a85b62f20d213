name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # .ci/run installs Debian's packages as root, and its tests make network namespaces.
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # Tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Prepare
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - run: .ci/run
        env:
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: logs
          path: target/ci/logs

  system:
    name: ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025]
    defaults:
      run:
        shell: bash
    env:
      CARGO_INCREMENTAL: 0
      # Windows has no NASM, so aws-lc takes the objects that its crate brings.
      AWS_LC_SYS_PREBUILT_NASM: 1
    steps:
      - name: Allow long paths and links
        if: runner.os == 'Windows'
        run: |
          git config --global core.longpaths true
          git config --global core.symlinks true
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.95
      # With the tests, cargo builds all programs and examples.
      - name: Build
        id: build
        run: cargo test --locked --workspace --no-run
      - name: Take the tour
        timeout-minutes: 10
        run: target/debug/aether testnet tour
      - name: Test
        if: ${{ !cancelled() && steps.build.outcome == 'success' }}
        run: |
          # A test runs many nodes in one process, and macOS may allow it only 256 open files.
          if [[ $RUNNER_OS == macOS ]]; then ulimit -S -n 10240; fi
          cargo test --locked --workspace --no-fail-fast
