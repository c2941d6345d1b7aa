# Runs the release tier (all tests) every night.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      # The lab needs Debian 12, and root with namespaces and mounts.
      image: node:22-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Go builds the Go example and actionlint.
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      # cmake builds the native ZooKeeper client that the tests use.
      - run: apt-get update && apt-get install -y --no-install-recommends cmake
      - run: git config --global --add safe.directory '*'
      - run: .ci/run --release
