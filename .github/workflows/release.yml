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
        include:
          - { system: linux, arch: amd64 }
          - { system: linux, arch: arm64 }
          - { system: macos, arch: arm64 }
          - { system: windows, arch: amd64 }
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag is the workspace's version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup default 1.95
      - name: Install MinGW
        if: matrix.system == 'windows'
        run: |
          sudo apt-get update -qq
          sudo apt-get install -qq -y gcc-mingw-w64-x86-64-win32 nasm
      - run: deploy/build.sh --system ${{ matrix.system }} --arch ${{ matrix.arch }} program
      - uses: actions/upload-artifact@v7
        with:
          name: program-${{ matrix.system }}-${{ matrix.arch }}
          path: target/packages/aether-*
          if-no-files-found: error

  packages:
    needs: program
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      AETHER_PACKAGES: target/packages
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/download-artifact@v8
        with:
          pattern: program-*
          merge-multiple: true
          path: target/programs
      - name: Install tools
        run: |
          rustup default 1.95
          sudo apt-get update -qq
          sudo apt-get install -qq -y buildah libc6-arm64-cross libgcc-s1-arm64-cross llvm \
            mingw-w64-common
      - name: Build
        run: |
          chmod +x target/programs/*
          options=()
          for program in target/programs/*; do options+=(--program "$program"); done
          deploy/build.sh "${options[@]}"
      - name: Test
        run: |
          deploy/tests/program.sh portable
          deploy/tests/python.sh
          deploy/tests/npm.sh
          deploy/tests/windows.sh
          deploy/tests/macos.sh
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  # Installs each package as a user would, with no checkout.
  tour:
    name: tour (${{ matrix.runner }})
    needs: packages
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, npm: darwin-arm64 }
          - { runner: windows-2025, npm: win32-x64 }
    # The tours run in the runner's own shell, which on Windows is PowerShell.
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: packages
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/setup-node@v7
        with:
          node-version: 22
      - name: Unpack the tarball
        if: runner.os == 'macOS'
        run: |
          tar -xzf packages/aether-*-macos-arm64.tar.gz --strip-components 1
          codesign --verify --strict --verbose bin/aether
      - name: Unpack the zip file
        if: runner.os == 'Windows'
        shell: bash
        run: |
          python -m zipfile --extract packages/aether-*-windows-amd64.zip .
          mv aether-*-windows-amd64 bin
      - name: Install the wheel and the npm packages
        shell: bash
        run: |
          python -m pip install --no-index --find-links packages --only-binary :all: aether-node
          echo '{}' >package.json
          npm install --offline --no-audit --no-fund ./packages/aether-node-[0-9]*.tgz \
            ./packages/aether-node-${{ matrix.npm }}-*.tgz
      - name: Take the tour from the archive
        run: ./bin/aether testnet tour
      - name: Take the tour from the wheel
        run: aether testnet tour
      - name: Take the tour from npm
        run: ./node_modules/.bin/aether testnet tour

  # The only job that may write runs none of the project's code or its dependencies'.
  draft:
    needs: tour
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Draft the release, for a maintainer to publish
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
