name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  program:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      matrix:
        arch: [amd64, arm64]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag is the workspace's version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup default 1.95
      - run: deploy/build.sh --arch ${{ matrix.arch }} program
      - uses: actions/upload-artifact@v4
        with:
          name: program-${{ matrix.arch }}
          path: target/packages/aether-*
          if-no-files-found: error

  packages:
    needs: program
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      AETHER_PACKAGES: target/packages
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/download-artifact@v4
        with:
          pattern: program-*
          merge-multiple: true
          path: target/programs
      - name: Install tools
        run: |
          rustup default 1.95
          sudo apt-get update -qq
          sudo apt-get install -qq -y buildah libc6-arm64-cross libgcc-s1-arm64-cross
      - name: Build
        run: |
          chmod +x target/programs/*
          deploy/build.sh --program target/programs/*-amd64 --program target/programs/*-arm64
      - name: Test
        run: |
          deploy/tests/program.sh portable
          deploy/tests/python.sh
          deploy/tests/npm.sh
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  # The only job that may write runs none of the project's code or its dependencies'.
  draft:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Draft the release, for a maintainer to publish
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
