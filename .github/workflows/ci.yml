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
      image: rust:1.95-bookworm
      # The tests create namespaces and mounts, and keep their data in memory.
      options: --privileged --init --shm-size 8g
    steps:
      - uses: actions/checkout@v4
        with:
          # The test of an upgrade builds the previous release.
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/clients/go/go.mod
          cache-dependency-path: tests/clients/go/go.sum
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: tests/portable

  release:
    if: github.ref_type == 'tag'
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$PWD"
      - run: packaging/install-tools
      - run: packaging/release --tag "$GITHUB_REF_NAME"
      - run: packaging/test-release
      # Only kept with the run. A maintainer decides where to publish the files.
      - uses: actions/upload-artifact@v4
        with:
          name: klamm-${{ github.ref_name }}
          path: target/klamm-*/
