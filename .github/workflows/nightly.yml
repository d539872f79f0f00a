# Runs every step of `tests/run all`, and tests the Swift client. Several jobs share the work, so that none nears
# a runner's limits of time and disk space.
#
# actionlint accepts this file, but it has not run on GitHub yet.
name: Nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # The clone belongs to the runner's user, and these jobs run as root.
  GIT_CONFIG_PARAMETERS: "'safe.directory=*'"

jobs:
  basic:
    uses: ./.github/workflows/ci.yml

  programs:
    strategy:
      fail-fast: false
      matrix:
        steps:
          - rivals interop contract copies migration openid s3 pages
          - console wrong_cell
          - full_window swift
    runs-on: ubuntu-24.04
    # These steps install Debian's packages. Some trace processes or mount file systems.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # The step `contract` reads the OpenAPI document of an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: debian
          # The job `sdk` of ci.yml saves it.
          save: "false"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: tests/run ${{ matrix.steps }}

  # Directly on the runner, because Podman inside Docker is known to fail with cgroup v2.
  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: test
          # The files of this job belong to root.
          save: "false"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: sudo --preserve-env env "HOME=$HOME" "PATH=$PATH" tests/run deploy compose tutorial release

      # The step's own clusters need cgroup v1. With kind, it runs all scenarios but full disks and two regions.
      - run: kind create cluster
        if: ${{ !cancelled() }}
      - run: sudo --preserve-env env "HOME=$HOME" "PATH=$PATH" tests/run kubernetes
        if: ${{ !cancelled() }}
        env:
          PLAYMARK_KUBERNETES: kubeconfig
          KUBECONFIG: /home/runner/.kube/config
