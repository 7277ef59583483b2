# Builds the test fixture packages for each platform. It publishes nothing.
name: Packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  fixtures:
    strategy:
      fail-fast: false
      matrix:
        include:
          # A binary that is linked against glibc 2.28 also runs on every later one.
          - { name: linux-x86_64, runner: ubuntu-24.04, container: "almalinux:8" }
          - { name: linux-aarch64, runner: ubuntu-24.04-arm, container: "almalinux:8" }
          - { name: macos-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 180
    steps:
      - name: Install a C compiler
        if: matrix.container
        run: dnf install -y gcc git gzip tar
      - uses: actions/checkout@v6
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: "3.10.3"
      # actions/setup-python has no build for AlmaLinux.
      - uses: astral-sh/setup-uv@v7
        with:
          activate-environment: true
      # Installs rustup where it is missing, and the version in rust-toolchain.toml.
      - uses: actions-rust-lang/setup-rust-toolchain@v1
        with:
          cache: false
          rustflags: ""
      - run: cargo xtask package fixtures
      - name: Produce and consume a record
        run: |
          PATH=$PWD/target/dist:$PATH
          keld dev -- sh -ec 'echo paid | keld produce orders; keld consume orders -o beginning -e' | grep -x paid
      - uses: actions/upload-artifact@v6
        with:
          name: fixtures-${{ matrix.name }}
          path: target/package/fixtures
