# Full and lost disks: where requests go, which volumes stay, and that no second cluster starts.

# Leaves less than the node's reserve of 256 MB on a volume of 512 MB.
fill_disk() {
  kubectl exec "$1" -- fallocate --length 260M /var/lib/playmark/filler
  wait_until is true status "$1" .disk_full
}

# The first pod has waited for some seconds, and has not initialised a cluster.
expect_no_cluster() {
  wait_until has 'node is empty' logs playmark-0
  expect is uninitialized status playmark-0 .readiness
  expect has NotFound kubectl get configmap playmark-ticket
}

test_disks() {
  install --set replicas=2 --wait --timeout $LIMIT
  start_player_pod
  wait_until has '^20[04]$' report playmark:7080 ada
  wait_until has '"position_ms":2467000' resume "$(address_of playmark-0):7080" ada

  fill_disk playmark-0
  wait_until is playmark-1 ready_pods
  expect has '^20[04]$' report "$(address_of playmark-1):7080" grace
  fill_disk playmark-1
  wait_until is "playmark-0 playmark-1" ready_pods
  wait_until has '"position_ms":2467000' resume playmark:7080 ada
  expect has '"stale":true' resume playmark:7080 ada
  step "a full pod gets no requests, unless all are full"

  # Only the second pod has the position of grace, and the first cannot take it.
  kubectl scale statefulset playmark --replicas 1 >/dev/null
  wait_until is playmark-0 pods
  expect is "data-playmark-0 data-playmark-1" volumes
  expect is "" kubectl get persistentvolumeclaim data-playmark-1 --output 'jsonpath={.metadata.deletionTimestamp}'
  expect has '^local-1:' peers playmark-0
  kubectl exec playmark-0 -- rm /var/lib/playmark/filler
  kubectl scale statefulset playmark --replicas 2 >/dev/null
  wait_until has '"position_ms":2467000' resume "$(address_of playmark-0):7080" grace
  step "a pod that was scaled away kept the only copy of a position"

  helm uninstall playmark >/dev/null
  wait_until is "" pods
  expect is "data-playmark-0 data-playmark-1" volumes
  kubectl delete persistentvolumeclaims --all --timeout $LIMIT >/dev/null
  install --set replicas=1
  expect_no_cluster
  step "a new installation on lost disks starts no second cluster"

  # A cluster that is really new, whose first installation has a wrong image.
  helm uninstall playmark >/dev/null
  kubectl delete secret playmark-cluster >/dev/null
  expect has 'belongs to an earlier cluster' install
  kubectl delete persistentvolumeclaims --all --timeout $LIMIT >/dev/null
  kubectl delete pod/player configmap/player >/dev/null
  install --set replicas=1 --set image.tag=wrong --set config.http.drain_s=0
  upgrade --set image.tag=test
  wait_until is playmark-0 ready_pods
  start_player_pod
  lose_disk playmark-0
  expect_no_cluster
  upgrade --set podLabels.again=yes
  helm rollback playmark 1 >/dev/null
  expect has NotFound kubectl get configmap playmark-ticket
  step "nor does a lost disk, an upgrade or a rollback"
}
