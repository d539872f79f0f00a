# Runs .ci/run, which is `tests/run all`.
#
# actionlint accepts this file, but it has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # A release runs the tests too.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests install Debian's packages, and the step `deploy` needs root and starts containers.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    # Without a cache, the job also compiles RocksDB, all dependencies and the previous build.
    timeout-minutes: 120
    env:
      PLAYMARK_CACHE: /var/cache/playmark
      # The clone belongs to the runner's user, and the job runs as root.
      GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
    steps:
      - uses: actions/checkout@v4
        with:
          # The step `upgrade` builds an earlier commit.
          fetch-depth: 0
          persist-credentials: false

      # Several steps need it, and cargo-deny and mdBook then come compiled.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      # The step `browser` needs at least Node 20.19, and Debian 12 has 18.
      - uses: actions/setup-node@v4
        with:
          node-version: 22

      # Not `target`: the scripts keep the compiled dependencies in PLAYMARK_CACHE, with RocksDB and
      # the tools. Each part has a stamp, so an older cache is safe to start from.
      - uses: actions/cache@v4
        with:
          path: |
            /var/cache/playmark
            /usr/local/cargo/registry
          key: playmark-${{ hashFiles('Cargo.lock', 'cluster/scripts/*.sh', 'tests/deploy/upgrade/previous') }}
          restore-keys: playmark-

      - run: .ci/run
