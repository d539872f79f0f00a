# Stops an upgrade that removes a cell too early. templates/cells.yaml appends calls of the last two functions, and runs
# the result as a hook. HOST resolves to the pods of a cell, and KEY is the operator's key.
set -u

refuse() { echo "nothing was changed: $*" >&2; exit 1; }

# get ADDRESS PATH: prints the body, and fails unless the status is 200. The image has no HTTP client besides bash.
get() {
  local status
  exec 3<>"/dev/tcp/$1/7081" || return
  printf 'GET %s HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n' "$2" "$(tr -d '[:space:]' <<<"$KEY")" >&3
  read -r _ status _ <&3
  [ "$status" = 200 ] && sed '1,/^\r$/d' <&3
}

# list_cells HOST: prints the cells as a pod sees them. It must be ready, or it may not know the state of its own cell.
list_cells() {
  local address
  for address in $(getent ahosts "$1" | grep STREAM | cut -d ' ' -f 1); do
    get "$address" /readyz >/dev/null && get "$address" /v1/admin/cells && return
  done
  return 1
}

# expect_serving HOST CELL: the cell has all data of its shards, so it needs no other cell that has them.
expect_serving() {
  local cells
  cells=$(list_cells "$1") || refuse "no pod of the cell $2 is ready"
  grep -qE "\"name\":\"$2\",[^}]*\"state\":\"serving\"" <<<"$cells" ||
    refuse "the cell $2 is not serving: finish \`playmark reshard\`, and keep the new cells. $cells"
}

# expect_unlisted HOST CELL: no node forwards requests to this cell any more.
expect_unlisted() {
  local cells
  cells=$(list_cells "$1") || refuse "no pod of $1 is ready"
  ! grep -qE "\"name\":\"$2\"|\"nodes_with_other_file\":\[\"|\"error\":" <<<"$cells" ||
    refuse "some nodes may still list the cell $2: retire it in all regions, and try again in two minutes. $cells"
}
