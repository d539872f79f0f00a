# Runs the lints and `tests/run` for each change.
#
# actionlint accepts this file, but it has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # For a release, and every night.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    # Playmark has never run on macOS. Remove this line once that job has passed.
    continue-on-error: ${{ startsWith(matrix.runner, 'macos') }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: test
      # Each step has its own limit. A job that exceeds one is cancelled, which `continue-on-error` does not excuse.
      - run: tests/run format lint
        timeout-minutes: 75
      - run: tests/run
        timeout-minutes: 75
        if: ${{ !cancelled() }}

      # These checks give the same result on every machine. With micromamba, their programs come compiled.
      - uses: mamba-org/setup-micromamba@v3
        if: matrix.runner == 'ubuntu-24.04'
        with:
          init-shell: none
      - run: tests/run scripts crates
        if: matrix.runner == 'ubuntu-24.04'
