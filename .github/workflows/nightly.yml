# Runs every test in the repository each night, as `.ci/run --all` does locally, and the explorer's exhaustive searches.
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
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run --all, "npm run explore:all"]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build --tag pulumi-zookeeper-lab .
      # The lab needs root with namespaces and mounts.
      - run: docker run --privileged --init --rm --env CI pulumi-zookeeper-lab ${{ matrix.command }}
