# Install one release per region. See docs/operations/kubernetes.md.

image:
  # Required. Build the image from cluster/deploy/container/Containerfile.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for a private registry.
  pullSecrets: []

# The region's name, and the cluster name shared by all regions. Neither can be changed later. Nodes
# are named REGION-0, REGION-1 and so on.
region: local
cluster: playmark

# Secret holding the cluster's CA, token secret and keys. If empty, the chart creates them and
# initialises a new cluster. Set it in additional regions, and with `helm template` or Argo CD.
# Your own needs cluster.secret, operator.key and prometheus.key, and also ca.crt and ca.key unless
# you set `certificates`.
existingSecret: ""

# Each pod stores all data. The defaults suit a trial; see docs/operations/planning.md for
# production sizing. Scaling to 0 keeps all volumes. After `kubectl scale`, Helm 4 needs
# --force-conflicts to change the count again.
replicas: 3
resources:
  requests: { cpu: 250m, memory: 1Gi }
  # The node sizes its caches from this limit.
  limits: { memory: 1Gi }
# Neither value can be changed later.
storage:
  size: 20Gi
  # Leave empty for the default StorageClass. For up to 20,000 viewers, choose SSD volumes with 3,000
  # IOPS and 125 MiB/s, such as AWS's gp3. A full cell needs 10,000 IOPS, 300 MiB/s and reads of 0.5 ms.
  # On some volume types, IOPS depend on the size. See docs/operations/planning.md#disk.
  className: ""

# For services too large for one cluster. Follow docs/operations/kubernetes.md#cells to change this
# list. Each cell is a StatefulSet. A cell named after `cluster` keeps the StatefulSet that the
# release used without cells. The pods of cell `a` carry the label playmark/cell=a, and the Service
# playmark-a selects only them.
# - { name: a, shards: 0-2047 }
# - { name: b, shards: 2048-4095 }
# A cell can override replicas, resources, storage, nodeSelector, tolerations, affinity, replication
# and certificates. With `retired: true` it keeps running, but other cells stop listing it.
# New cells do not inherit replication.join, replication.service.nodePort or certificates.secret.
# Create a cell's certificate with `playmark certs region --cluster a`.
cells: []

auth:
  # URL of the OpenID provider that signs viewers' tokens, and the `aud` it uses for Playmark.
  issuer: ""
  audience: ""
  # Static keys for gateways and scripts, with the fields that `playmark keys new` prints:
  # - { name: gateway, sha256: "…", scopes: [play, read], profiles: ["*"] }
  keys: []
  # Secret to mount at /etc/playmark/auth, for settings such as `auth.jwt_secret_file`.
  secret: ""

# Allowed CORS origins, such as https://tv.example.
origins: []

# Addresses or networks of your ingress controller, load balancer and CDN.
trustedProxies: []

# Extra settings from docs/reference/configuration.md, such as { playback: { heartbeat_interval_ms: 10000 } }.
# Settings managed by the chart are rejected.
config: {}

# Environment for all containers, such as { HTTPS_PROXY: "http://proxy.example:3128" }.
env: {}

# User and group ID for all containers. If null, the platform must assign them, as OpenShift does.
userId: 10001

# For example, the cloud role that lets the nodes write to the bucket: eks.amazonaws.com/role-arn.
serviceAccountAnnotations: {}

# The Service for players.
service:
  type: ClusterIP
  annotations: {}

# Set a host to create an Ingress for the Service.
ingress:
  host: ""
  className: ""
  # Secret holding the host's certificate.
  tlsSecret: ""
  annotations: {}

# Set parentRefs to create a Gateway API HTTPRoute for the Service.
httpRoute:
  # - { name: public, namespace: gateways }
  parentRefs: []
  hostnames: []
  # Request timeout. Event streams need 6m, or they reconnect more often. If empty, the route gets 6m
  # with Envoy Gateway and otherwise none. GKE's Gateway rejects a route that has one.
  timeout: ""

replication:
  # The other regions' stable addresses, as HOST:PORT.
  join: []
  # Set a type to create a UDP Service that gives this region a stable address.
  service:
    # LoadBalancer or NodePort.
    type: ""
    # NodePort only. Assigned by Kubernetes if unset.
    nodePort: null
    annotations: {}
  # Enable if other regions can reach the hosts but not the pods. Allows only one pod per host,
  # where it also exposes ports 7080 and 7081.
  hostNetwork: false

# Node-to-node certificates. By default, the CA in the cluster's Secret signs one whenever a pod
# starts. Set one of these to keep the CA key out of that Secret.
certificates:
  # Secret holding ca.crt, tls.key, and tls.crt for *.REGION.CLUSTER.
  secret: ""
  # cert-manager issuer for creating that Secret: { name: playmark, kind: ClusterIssuer }.
  issuerRef: {}

backups:
  # Where each pod uploads its backups and its erasure log: s3://BUCKET, gs://BUCKET or az://CONTAINER.
  bucket: ""
  # Secret holding the bucket's environment variables, such as AWS_ACCESS_KEY_ID. If empty, the pods
  # use the service account's role.
  secret: ""
  # By default, a pod with a new volume backs up daily, and deletes a backup after a week or when the
  # volume runs short. Set the hours for backups that never yield, or 0 for none.
  intervalHours: null
  # Backups on each volume. Defaults to 7, or to 3 with intervalHours.
  keep: null

# Creates a PodMonitor and a PrometheusRule with the alerts. Requires the Prometheus operator.
monitoring:
  enabled: false
  # Labels to match your Prometheus selectors.
  labels: {}

# Standard pod settings. Pods are always spread across zones and hosts.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
