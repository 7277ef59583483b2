name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # The instruction counts in bench/guard/baseline.tsv are for Debian 12's Valgrind.
      # The image only supplies rustup: rust-toolchain.toml selects the version of Rust.
      image: rust:bookworm
      # The extended tests create mount and network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: "3.10.3"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Python, GCC and Rust
        shell: bash
        run: |
          apt-get update
          apt-get install -y --no-install-recommends iproute2
          micromamba create --yes --channel conda-forge --prefix /opt/tools "python=$(cat .python-version)" gcc=16 gxx=16
          ln -s /opt/tools/bin/{python3,"python$(cat .python-version)"} /usr/local/bin
          # The C libraries come from Debian.
          for compiler in cc c++; do
            printf '#!/bin/sh\nexec /opt/tools/bin/%s --sysroot=/ "$@"\n' "$compiler" > "/usr/local/bin/$compiler"
            chmod +x "/usr/local/bin/$compiler"
          done
          rustup toolchain install
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
