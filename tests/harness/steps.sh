# What tests/run shares with the scripts `run` of the folders. They source this file.

# shellcheck source=cluster/scripts/prepare.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../cluster/scripts/prepare.sh"
cd "$playmark_root" || exit

# The exit code of a step that cannot run on this machine, as in Automake.
SKIPPED=77

# skip REASON: ends a step that cannot run on this machine.
skip() { say "SKIPPED: $*"; exit $SKIPPED; }

need_micromamba() { command -v micromamba >/dev/null || skip "installing $1 from conda-forge requires micromamba"; }

# No command of the tests selects a package with `-p`. Cargo would then select other features than for the default
# members, and compile dependencies again.

# Prepares the machine for cargo, and names the node's binary. A second call changes nothing.
prepare_tests() {
  prepare_machine
  prepare_rocksdb
  # HAProxy is in sbin, which most users' PATH lacks.
  export PATH=$PATH:/usr/sbin
  PLAYMARK_BIN=$(absolute "${PLAYMARK_BIN:-$CARGO_TARGET_DIR/debug/playmark}")
  export PLAYMARK_BIN
}

build_node() { cargo build --locked --bin playmark; }

# build_commit COMMIT: builds the node of an earlier commit, once, and sets `built_binary` to its path.
build_commit() {
  local commit=$1 sources=$PLAYMARK_CACHE/previous/sources
  built_binary=$PLAYMARK_CACHE/previous/$commit
  [ ! -x "$built_binary" ] || return 0
  git cat-file -e "$commit^{commit}" 2>/dev/null ||
    skip "this clone lacks the history with $commit (git fetch --unshallow adds it)"
  say "building $commit, once …"
  rm -rf "$sources"
  mkdir -p "$sources"
  git archive "$commit" | tar -x -C "$sources"
  # A unique version. Otherwise cargo would treat these older files as already built.
  sed -i "0,/^version = \"\(.*\)\"/s//version = \"\1-g${commit:0:12}\"/" "$sources/Cargo.toml"
  # Not --locked, because the lock file lacks this version. From this folder, whose configuration names RocksDB.
  # With a test and with the profile of this workspace, so that cargo compiles few dependencies again.
  cargo build --manifest-path "$sources/Cargo.toml" -p playmark --bin playmark --test tidy \
    --config 'profile.dev.package."*".opt-level=0'
  cp "$CARGO_TARGET_DIR/debug/playmark" "$built_binary.new"
  mv "$built_binary.new" "$built_binary"
  rm -rf "$sources"
}

# Builds the node and the programs of the harness, `with-node` and `page-blocks`. Adds those two to PATH.
prepare_harness() {
  # Not the folder `debug` itself, whose `playmark` would hide the one that a test installs.
  local links=$CARGO_TARGET_DIR/harness
  prepare_tests
  cargo build --locked --bin playmark --bin with-node --bin page-blocks
  mkdir -p "$links"
  ln -sf ../debug/{with-node,page-blocks} "$links"
  PATH=$links:$PATH
}

# cargo_test ARGUMENT…: `cargo test`. Under tests/run, which counts the tests, it also keeps the output.
cargo_test() {
  local output=${PLAYMARK_TEST_REPORT:+$PLAYMARK_TEST_REPORT/output}
  cargo test --locked --no-fail-fast "$@" | tee -a "${output:-/dev/null}"
}

# test_in_real_time ARGUMENT…: `cargo test` for tests whose threads can race. Under tests/run, which collects a
# report, `real-time` tells flaky tests from failed ones.
test_in_real_time() {
  local runner=()
  [ -z "${PLAYMARK_TEST_REPORT:-}" ] || runner=(--config 'target."cfg(all())".runner="tests/harness/real-time"')
  cargo_test ${runner[@]+"${runner[@]}"} "$@"
}
