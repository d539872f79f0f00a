# Installs, upgrades and scales one region, and replaces a disk, while a player reports.

# expect_size N: exactly the first N pods and volumes exist, and the nodes have only each other as members.
expect_size() {
  local last=$(($1 - 1))
  wait_until is "$(seq -s ' ' -f playmark-%g 0 $last)" ready_pods
  wait_until is "$(seq -s ' ' -f playmark-%g 0 $last)" pods
  wait_until is "$(seq -s ' ' -f data-playmark-%g 0 $last)" volumes
  wait_until is "$(seq -s ' ' -f local-%g:up 1 $last)" peers playmark-0
  wait_until is "$(seq -s ' ' -f local-%g:up 0 $((last - 1)))" peers "playmark-$last"
  expect_no_failure
}

test_one_region() {
  local installed secrets
  namespace=$namespace-new expect has '^  name: playmark-ticket$' \
    helm install playmark "$chart" "${IMAGE_VALUES[@]}" --create-namespace --dry-run=server
  install --wait --timeout $LIMIT
  start_player_pod
  start_reporting playmark:7080
  expect_size 3
  step "installed with no value but the image"

  installed=$(kubectl get configmap/playmark statefulset/playmark --output 'jsonpath={.items[*].data} {.items[*].spec}')
  expect has 'did you mean playback.heartbeat_interval_ms' upgrade --set config.playback.heartbeat_intervall_ms=5000
  expect has 'region cannot change from local to us' upgrade --set region=us
  expect has 'cluster cannot change from playmark to other' upgrade --set cluster=other
  expect has 'storage.size cannot change from 20Gi' upgrade --set storage.size=30Gi
  expect has 'the Secret missing does not exist' upgrade --set auth.secret=missing
  kubectl create secret generic stranger --from-literal cluster.secret=0 >/dev/null
  expect has 'stranger belongs to another cluster' upgrade --set existingSecret=stranger
  expect is "$installed" kubectl get configmap/playmark statefulset/playmark --output 'jsonpath={.items[*].data} {.items[*].spec}'
  step "refused wrong upgrades, and changed nothing"

  secrets=$(secret ca.key; secret cluster.secret; secret operator.key)
  upgrade --set config.playback.heartbeat_interval_ms=10000
  rolled_out
  expect has '^playmark-heartbeat-interval-ms: [0-9]{5}' report playmark:7080 ada
  expect test "$secrets" = "$(secret ca.key; secret cluster.secret; secret operator.key)"
  expect_size 3
  step "upgraded"

  upgrade --set replicas=5
  expect_size 5
  upgrade --set replicas=2
  expect_size 2
  kubectl scale statefulset playmark --replicas 4 >/dev/null
  expect_size 4
  step "scaled to 5, 2 and 4"

  lose_disk playmark-0
  expect_size 4
  step "replaced a pod with its volume"

  stop_reporting
  expect_positions "$cluster" "$reported"
  step "$reported reports, none failed or lost"
}
