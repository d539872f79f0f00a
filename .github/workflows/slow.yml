# Runs the long tests that need no other programs. A release must pass them.
#
# actionlint accepts this file, but it has not run on GitHub yet.
name: Slow tests

on:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # The step `upgrade` builds an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: slow
      - run: tests/run slow seeds planted upgrade
