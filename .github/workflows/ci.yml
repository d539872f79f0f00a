# What each change and each release must pass, in parallel jobs: the lints, `tests/run`, the slow tests, the tests
# of the clients, and the check for breaking changes of the API.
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

  slow:
    strategy:
      fail-fast: false
      matrix:
        steps: [slow upgrade, seeds planted]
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
          cache: slow-${{ strategy.job-index }}
      - run: tests/run ${{ matrix.steps }}

  sdk:
    strategy:
      fail-fast: false
      matrix:
        steps: [browser, engines, clients]
    runs-on: ubuntu-24.04
    # These steps install Debian's packages, such as Chromium.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 90
    env:
      # The clone belongs to the runner's user, and the job runs as root.
      GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: debian
          save: ${{ strategy.job-index == 0 }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: tests/run ${{ matrix.steps }}

  compatibility:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          # The check reads the OpenAPI document of an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # Not through `tests/run`, which would let a skipped check pass.
      - run: tests/interop/contract/compatibility/run
