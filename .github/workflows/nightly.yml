# Runs all tests every night. It takes many hours on one machine, and GitHub ends a job after six, so
# it is split into shards. To repeat one locally: .ci/run --nightly --shard N/16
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
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]
    env:
      SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: docker build --tag pulumi-zookeeper-lab .
      # The lab needs root with namespaces and mounts.
      - run: docker run --privileged --init --rm --env CI pulumi-zookeeper-lab .ci/run --nightly --shard "$SHARD"
