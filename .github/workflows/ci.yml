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
    # `.ci/run` stops itself after 85 minutes, and the image is built before that.
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build --tag pulumi-zookeeper-lab .
      # The contract tests and the hosts with systemd need root, with namespaces and mounts.
      - run: docker run --privileged --init --rm --env CI pulumi-zookeeper-lab .ci/run
