# What tests/run shares with the scripts `run` of the folders. They source this file.

. "$(dirname "${BASH_SOURCE[0]}")/../../cluster/scripts/prepare.sh"
cd "$playmark_root"

# The exit code of a step that cannot run on this machine, as in Automake.
SKIPPED=77

# skip REASON: ends a step that cannot run on this machine.
skip() { say "SKIPPED: $*"; exit $SKIPPED; }

need_micromamba() { command -v micromamba >/dev/null || skip "it needs micromamba, to install $1 from conda-forge"; }

# Every build names both packages, so that cargo selects the same features and compiles nothing
# twice.
node_packages=(-p playmark -p cluster)

# Prepares the machine for cargo, and names the node's binary. A second call changes nothing.
prepare_tests() {
  prepare_machine
  prepare_rocksdb
  # HAProxy is in sbin, which most users' PATH lacks.
  export PATH=$PATH:/usr/sbin
  export PLAYMARK_BIN=${PLAYMARK_BIN:-$CARGO_TARGET_DIR/debug/playmark}
}

# Builds the node's binary. Without a test, cargo would select other features.
build_node() { cargo build --locked "${node_packages[@]}" --bin playmark --test tidy; }

# Builds the node and the programs of the harness, `with-node` and `page-blocks`. Adds those two to PATH.
prepare_harness() {
  local links
  prepare_tests
  cargo build --locked "${node_packages[@]}" -p harness -p pages --bin playmark --bin with-node --bin page-blocks --test tidy
  # Not the folder `debug` itself, whose `playmark` would hide the one that a test installs.
  links=$(realpath "$CARGO_TARGET_DIR")/harness
  mkdir -p "$links"
  ln -sf ../debug/{with-node,page-blocks} "$links"
  PATH=$links:$PATH
  # Scripts change their folder.
  PLAYMARK_BIN=$(realpath "$PLAYMARK_BIN")
}

# test_in_real_time ARGUMENT…: `cargo test` for tests whose threads can race. Under tests/run, which collects a
# report, `real-time` tells flaky tests from failed ones.
test_in_real_time() {
  local runner=()
  [ -z "${PLAYMARK_TEST_REPORT:-}" ] || runner=(--config 'target."cfg(all())".runner="tests/harness/real-time"')
  cargo test --locked --no-fail-fast ${runner[@]+"${runner[@]}"} "${node_packages[@]}" "$@"
}
