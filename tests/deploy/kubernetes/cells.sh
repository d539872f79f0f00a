# Splits a release without cells into two, and removes the old cell, while viewers report and close their accounts.

OLD='{"name":"playmark","shards":"0-4095"}'
RETIRED='{"name":"playmark","shards":"0-4095","retired":true}'
NEW='{"name":"a","shards":"0-2047"},{"name":"b","shards":"2048-4095","replicas":1}'

# set_cells ENTRIES: upgrades the release, and waits for its pods.
set_cells() { upgrade --set-json "cells=[$1]" --wait --timeout $LIMIT; }

# identities KIND NAME…: changes if one of these objects is replaced, or a node restarts.
identities() { kubectl get "$@" --output 'jsonpath={..metadata.uid} {..restartCount}'; }

# all_list STATES POD…: whether each of these pods reaches exactly these cells, and all their nodes have the same file.
all_list() {
  local pod
  for pod in "${@:2}"; do
    player request "$(address_of "$pod"):7081" GET /v1/admin/cells | tail -n 1 >cells.json
    is "$1" jq -r '[.cells[] | "\(.name):\(.state)", .nodes_with_other_file[]] | join(" ")' cells.json || return
  done
}

erasures() { kubectl exec player -- cat /tmp/erasures; }

test_cells() {
  local old_pods=(playmark-0 playmark-1) new_pods=(playmark-a-0 playmark-a-1 playmark-b-0)
  local disks old new erased
  # Two, because one serves while the other restarts.
  install --set replicas=2 --wait --timeout $LIMIT
  start_player_pod
  start_reporting playmark:7080
  kubectl exec player -- bash -c "bash /test/player erase playmark:7080 closed </dev/null >/tmp/erasures 2>&1 &"
  wait_until has '^started' erasures
  disks=$(identities statefulset/playmark persistentvolumeclaim/data-playmark-{0,1})

  expect has 'a would start empty' set_cells "$NEW"
  expect has 'has no cells file yet' set_cells "$OLD,$NEW"
  set_cells "$OLD"
  rolled_out
  expect is "$disks" identities statefulset/playmark persistentvolumeclaim/data-playmark-{0,1}
  expect_no_failure
  step "the release is the first cell, with its StatefulSet and volumes"

  old=$(identities pods "${old_pods[@]}")
  set_cells "$OLD,$NEW"
  new=$(identities pods "${new_pods[@]}")
  paste_block 'kubectl annotate'
  # Checks of the hook are repeated, because it refuses with another reason if a pod is slow.
  wait_until has 'cell a is not serving' set_cells "$RETIRED,$NEW"
  expect has 'keep the installed cells in order' set_cells "$OLD,"'{"name":"b","shards":"2048-4095"},{"name":"a","shards":"0-2047"}'
  expect has 'a is permanently assigned shards 0-2047' set_cells "$OLD,"'{"name":"a","shards":"0-4095"}'
  wait_until all_list "playmark:serving a:filling b:filling" "${old_pods[@]}" "${new_pods[@]}"
  expect_no_failure
  step "added two cells"

  paste_block 'playmark reshard' '-- playmark' "-- timeout $LIMIT playmark"
  wait_until has 'cell playmark is not serving' set_cells "$OLD"
  expect has 'nodes still send requests to playmark' set_cells "$NEW"
  wait_until all_list "playmark:retired a:serving b:serving" "${new_pods[@]}"
  expect_no_failure
  step "split"

  set_cells "$RETIRED,$NEW"
  paste_block 'kubectl annotate'
  wait_until all_list "a:serving b:serving" "${new_pods[@]}"
  expect is "$old" identities pods "${old_pods[@]}"
  wait_until set_cells "$NEW"
  wait_until is "${new_pods[*]}" pods
  expect has 'playmark would start empty' set_cells ""
  paste_block 'data-playmark-{0,1,2}' '{0,1,2}' '{0,1}'
  expect is "${new_pods[*]/#/data-}" volumes
  expect is "$new" identities pods "${new_pods[@]}"
  step "removed the old cell, and restarted no pod for a change of the list"

  stop_reporting
  wait_until has '^erased' erasures
  erased=$(erasures | sed -n 's/^erased //p')
  expect is "started"$'\n'"erased $erased" erasures
  wait_until player check playmark-b:7080 "$cluster" "$reported"
  wait_until player check_erased playmark-a:7080 closed "$erased"
  step "$reported reports and $erased erasures, none failed or lost"
}
