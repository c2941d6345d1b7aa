# The list of checks is in scripts/tiers/parts.mjs, so that CI runs the same checks as a local `.ci/run`.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # The lab needs Debian 12, and root with namespaces and mounts.
      image: node:22-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # cmake builds the native ZooKeeper client that the tests use.
      - run: apt-get update && apt-get install -y --no-install-recommends cmake
      - run: git config --global --add safe.directory '*'
      - run: .ci/run
