# The readiness probe: ready.sh NAME, where NAME resolves to all pods of the region.
#
# A pod that serves only reads, for example with a full disk, gets requests only if no pod accepts writes.
# A Service has no backup servers as HAProxy has, so each pod decides that itself.

# passes ADDRESS PATH: whether a health check succeeds. The image has no HTTP client besides bash.
passes() {
  local status
  exec 3<>"/dev/tcp/$1/7080" || return
  printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3
  read -r _ status _ <&3
  [ "$status" = 200 ]
}

passes 127.0.0.1 /readyz && exit
passes 127.0.0.1 /readyz/reads || exit
export -f passes
# All at once and with a limit, because a pod on a lost machine does not even refuse the connection.
! getent ahosts "$1" | grep STREAM | cut -d ' ' -f 1 |
  xargs -P 0 -I ADDRESS timeout 3 bash -c 'passes ADDRESS /readyz && echo writable' | grep -q writable
