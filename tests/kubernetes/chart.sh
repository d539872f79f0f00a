# What needs no cluster: the schema, and the templates for operators that this test cannot run.

render() { command helm template playmark "$chart" "${IMAGE_VALUES[@]}" --set existingSecret=ours "$@"; }

# after_start FOLDER: prints the folders of a volume with this one, after the last step of the init container.
after_start() (
  cd "$(mktemp -d -p "$work")" && mkdir -p playmark-data/old "$1" &&
    sed '1,/^cd /d' "$chart/scripts/prepare.sh" | bash -eu && echo playmark-data/*
)

test_chart() {
  local all=(
    --set 'httpRoute.parentRefs[0].name=public' --set certificates.issuerRef.name=ca --set monitoring.enabled=true
    --set replication.hostNetwork=true --set 'image.pullSecrets={registry}' --set nodeSelector.disk=ssd --set region=eu
  )
  expect has ' 0 chart\(s\) failed' command helm lint --strict "$chart" "${IMAGE_VALUES[@]}" "${all[@]}"
  expect has '^kind: HTTPRoute$' render "${all[@]}"
  expect has 'dnsNames: \["\*\.eu\.playmark"\]' render "${all[@]}"
  expect has 'secret: \{ name: "playmark-nodes" \}' render "${all[@]}"
  expect has "^appVersion: $(playmark --version | cut -d ' ' -f 2)$" cat "$chart/Chart.yaml"

  expect has 'set image.repository' command helm template playmark "$chart" --set existingSecret=ours
  expect has 'set existingSecret: without a connection' render --set existingSecret=
  expect has "'replica' not allowed" render --set replica=5
  expect has "at '/region'" render --set region=EU
  expect has "at '/auth/audience'" render --set auth.issuer=https://login.example
  expect has "at '/replication/join/0'" render --set 'replication.join={us.example}'
  expect has 'would start a second cluster' render --set existingSecret= --set 'replication.join={us.example:7090}'
  expect has "at '/config/init_cluster'" render --set config.init_cluster=true

  expect is playmark-data/store after_start restored/store
  expect is playmark-data/old after_start restored/restore.partial
  step "passed"
}
