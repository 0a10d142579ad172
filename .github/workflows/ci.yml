# Calls the same make targets as .ci/run. This workflow has not run on GitHub yet: only actionlint has checked it.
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
  make:
    name: make ${{ matrix.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        targets: [test test-slow, test-ecosystem, test-instructions, check deny released-items]
    # As root on Debian, make installs the missing tools. The fault tests need namespaces and FUSE.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install Maven
        run: apt-get update && apt-get install -y --no-install-recommends maven
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Cache the compiled RocksDB
        uses: actions/cache@v4
        with:
          path: ~/.cache/starling/rocksdb
          key: rocksdb-${{ hashFiles('Cargo.lock', '.cargo/rocksdb/*') }}
          restore-keys: rocksdb-
      - name: Let root use git in the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make --keep-going ${{ matrix.targets }}
