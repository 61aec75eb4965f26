name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts, and keep their data in memory.
      options: --privileged --init --shm-size 8g
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/clients/go/go.mod
          cache-dependency-path: tests/clients/go/go.sum
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Set up Maven
        env:
          VERSION: 3.10.3
        run: |
          curl -fsSL --retry 3 "https://archive.apache.org/dist/maven/maven-3/$VERSION/binaries/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v2
      # The builds of actions/setup-python need a newer glibc than that of Debian 12.
      - name: Set up Python
        run: |
          micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)" pip
          echo /opt/python/bin >>"$GITHUB_PATH"
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: .ci/run

  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # The test builds the previous release.
          fetch-depth: 0
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/setup-python@v6
      - run: cargo build --locked --bin klamm
      - run: .ci/test-upgrade target/debug/klamm

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: tests/portable

  release:
    if: github.ref_type == 'tag'
    needs: [check, upgrade]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v2
      - name: Set up Python
        run: |
          micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)" pip
          echo /opt/python/bin >>"$GITHUB_PATH"
      - run: git config --global --add safe.directory "$PWD"
      - run: packaging/install-tools
      - run: packaging/release --tag "$GITHUB_REF_NAME"
      - run: packaging/test-release
      # Only kept with the run. A maintainer decides where to publish the files.
      - uses: actions/upload-artifact@v7
        with:
          name: klamm-${{ github.ref_name }}
          path: target/klamm-*/
