name: Prepare
description: Installs Rust, and restores RocksDB and the compiled dependencies

inputs:
  cache:
    description: Name of the cache. Each system and processor has its own cache of that name.
    required: true
  save:
    description: Whether this job updates the cache
    default: "true"

runs:
  using: composite
  steps:
    # The oldest version that we support. A newer Clippy would fail a change for lints that it did not cause.
    - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
      shell: bash

    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        save-if: ${{ inputs.save }}
        cache-on-failure: true
        # The scripts check a stamp or a commit before they use these, so an older cache is safe.
        cache-directories: |
          ~/.cache/playmark/rocksdb
          ~/.cache/playmark/previous
