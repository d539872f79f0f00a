# Starts and stops a node for the tests in this folder, which source this file.
. "$(dirname "${BASH_SOURCE[0]}")/../../../cluster/scripts/prepare.sh"
playmark=${PLAYMARK_BIN:-$CARGO_TARGET_DIR/debug/playmark}
nodes=()

# start FLAG…: starts a node on a free port, with a temporary folder for its data.
#
# With PLAYMARK_TEST_WRONG_CELL, that node belongs to a cell with only the last shard, and forwards all else
# to a second one.
start() {
  home=$(mktemp -d)
  if [ -n "${PLAYMARK_TEST_WRONG_CELL:-}" ]; then
    "$playmark" certs ca --cluster owner --out "$home/certs" >/dev/null
    set -- "$@" --tokens-secret-file "$home/certs/cluster.secret"
    # Nothing listens at port 1. Only the entry forwards.
    start_cell owner 127.0.0.1:1 "$@"
    start_cell entry "$PLAYMARK_HTTP" "$@"
  else
    start_node "$home" "$@"
  fi
}

# start_cell NAME ADDRESS FLAG…: starts the node of a cell, which finds the cell `owner` at this address.
start_cell() {
  local folder=$home/$1
  mkdir "$folder"
  printf '[[cells]]\nname = "%s"\nshards = "%s"\nurls = ["http://%s"]\n' \
    owner 0-4094 "$2" entry 4095 127.0.0.1:1 >"$folder/cells.toml"
  start_node "$folder" --cluster "$1" --cells-file "$folder/cells.toml" "${@:3}"
}

# start_node FOLDER FLAG…
start_node() {
  local folder=$1
  # A node would read them as configuration.
  unset PLAYMARK_HTTP PLAYMARK_ADMIN
  "$playmark" serve --http-listen 127.0.0.1:0 --data-dir "$folder/data" "${@:2}" >"$folder/log" 2>&1 &
  nodes+=($!)
  until [ -s "$folder/data/http.addr" ]; do
    kill -0 "${nodes[-1]}" 2>/dev/null || { cat "$folder/log" >&2; fail "the node did not start"; }
    sleep 0.05
  done
  PLAYMARK_HTTP=$(cat "$folder/data/http.addr")
  PLAYMARK_ADMIN=$(cat "$folder/data/admin.addr")
  export PLAYMARK_HTTP PLAYMARK_ADMIN
}

stop() {
  [ ${#nodes[@]} != 0 ] || return 0
  kill "${nodes[@]}" 2>/dev/null || true
  wait "${nodes[@]}" || true
  rm -rf "$home"
  nodes=()
}
