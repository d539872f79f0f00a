# Publishes a release from a tag, for the repository in which it runs. docs/contributing/releasing.md has the steps.
#
# actionlint accepts this file, and `tests/run release` tests its scripts. It has not run on GitHub yet.
name: Release

on:
  push:
    tags: ["v*"]
  # Runs only `build`, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

env:
  # The default, overlay, does not work inside the job's container.
  STORAGE_DRIVER: vfs

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cluster/scripts/publish check
        if: github.event_name == 'push'

  test:
    if: github.event_name == 'push'
    needs: check
    uses: ./.github/workflows/ci.yml

  build:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The programs need the glibc of this system or a newer one. buildah needs the privileges.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 120
    env:
      # The clone belongs to the runner's user, and the job runs as root.
      GIT_CONFIG_PARAMETERS: "'safe.directory=*'"
      # The maintainer of the Debian package.
      DEBFULLNAME: ${{ github.actor }}
      DEBEMAIL: ${{ github.actor_id }}+${{ github.actor }}@users.noreply.github.com
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cluster/scripts/release target/dist
      - run: cluster/scripts/publish image target/dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.runner }}
          path: |
            target/dist/playmark*
            target/dist/images

  publish:
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --privileged
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # For Helm and mdBook.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          path: target/dist
          merge-multiple: true
      - run: cluster/scripts/publish common target/dist
      - run: cluster/scripts/publish upload target/dist
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/dist/site

  site:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
