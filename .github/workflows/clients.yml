# Tests the clients for Swift and Roku every week. `tests/run all` leaves them out, because Swift takes 3 GB, and each
# story for Roku needs a whole interpreter.
#
# actionlint accepts this file, but it has not run on GitHub yet.
name: Swift and Roku

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # Swift runs in a chroot with its own mounts.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    timeout-minutes: 90
    env:
      # The clone belongs to the runner's user, and the job runs as root.
      GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # For the Node.js that the simulator of Roku needs.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: tests/run swift roku
