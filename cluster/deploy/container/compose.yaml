# Try Playmark with three regions on one machine: run `docker compose up` in this folder.
#
#   region   players                  console
#   eu       http://127.0.0.1:7080    http://127.0.0.1:7081
#   us       http://127.0.0.1:7180    http://127.0.0.1:7181
#   ap       http://127.0.0.1:7280    http://127.0.0.1:7281
#
# The nodes check no credentials, so their ports are published only on loopback.
name: playmark

x-node: &node
  image: localhost/playmark
  pull_policy: never
  depends_on:
    certs: { condition: service_completed_successfully }

x-settings: &settings
  PLAYMARK_CLUSTER: demo
  PLAYMARK_ADMIN__LISTEN: 0.0.0.0:7081
  PLAYMARK_HTTP__UNAUTHENTICATED: "true"
  # Reject all other host names except loopback, to prevent DNS rebinding.
  PLAYMARK_HTTP__ALLOWED_HOSTS: '["eu", "us", "ap"]'
  # There is no load balancer to wait for.
  PLAYMARK_HTTP__DRAIN_S: 0
  PLAYMARK_REPLICATION__LISTEN: 0.0.0.0:7090
  PLAYMARK_REPLICATION__JOIN: '["eu:7090", "us:7090", "ap:7090"]'
  PLAYMARK_REPLICATION__CA: /certs/ca.crt
  PLAYMARK_TOKENS__SECRET_FILE: /certs/cluster.secret

services:
  # Builds the image for all services. Creates the CA once, and new certificates on each start.
  certs:
    image: localhost/playmark
    pull_policy: never
    build:
      context: ../../..
      dockerfile: cluster/deploy/container/Containerfile
    # A new volume inherits its owner from this directory in the image.
    volumes: [certs:/var/lib/playmark]
    entrypoint: [sh, -ec]
    command:
      - |
        [ -e ca.crt ] || playmark certs ca --cluster demo --out .
        rm -rf new
        for region in eu us ap; do playmark certs node --ca . --name $$region-1 --region $$region --out new; done
        mv new/* .

  eu:
    <<: *node
    ports: [127.0.0.1:7080:7080, 127.0.0.1:7081:7081]
    volumes: [eu:/var/lib/playmark, certs:/certs:ro]
    environment:
      <<: *settings
      PLAYMARK_NAME: eu-1
      PLAYMARK_REGION: eu
      PLAYMARK_REPLICATION__ADVERTISE: eu:7090
      PLAYMARK_REPLICATION__CERTIFICATE: /certs/eu-1.crt
      PLAYMARK_REPLICATION__KEY: /certs/eu-1.key

  us:
    <<: *node
    ports: [127.0.0.1:7180:7080, 127.0.0.1:7181:7081]
    volumes: [us:/var/lib/playmark, certs:/certs:ro]
    environment:
      <<: *settings
      PLAYMARK_NAME: us-1
      PLAYMARK_REGION: us
      PLAYMARK_REPLICATION__ADVERTISE: us:7090
      PLAYMARK_REPLICATION__CERTIFICATE: /certs/us-1.crt
      PLAYMARK_REPLICATION__KEY: /certs/us-1.key

  ap:
    <<: *node
    ports: [127.0.0.1:7280:7080, 127.0.0.1:7281:7081]
    volumes: [ap:/var/lib/playmark, certs:/certs:ro]
    environment:
      <<: *settings
      PLAYMARK_NAME: ap-1
      PLAYMARK_REGION: ap
      PLAYMARK_REPLICATION__ADVERTISE: ap:7090
      PLAYMARK_REPLICATION__CERTIFICATE: /certs/ap-1.crt
      PLAYMARK_REPLICATION__KEY: /certs/ap-1.key

  # Initialises the cluster once eu reaches both peers. Does nothing if it already holds data.
  init:
    image: localhost/playmark
    pull_policy: never
    depends_on: [eu, us, ap]
    # The shell would ignore the default stop signal.
    stop_signal: SIGKILL
    entrypoint: [sh, -c]
    command: ["until playmark init --admin eu:7081; do sleep 1; done"]

volumes:
  certs:
  eu:
  us:
  ap:
