# A cluster of three nodes. Any one of them may fail.
#   docker compose -f packaging/docker/cluster.yaml up --wait
#   docker compose -f packaging/docker/cluster.yaml exec klamm1 klamm cluster status
# Programs on this machine use localhost:9092,localhost:9093,localhost:9094; other containers use klamm1:29092 and so on.
# The nodes differ only in their ids and advertised addresses. On empty volumes, klamm1 creates the cluster
# when the other two have answered.
x-node: &node
  image: klamm
  build:
    context: ../..
    dockerfile: packaging/docker/Dockerfile
  stop_grace_period: 2m
  restart: unless-stopped
  # Healthy when the node has caught up, so that the next one may restart.
  healthcheck:
    test: ["CMD", "/usr/bin/klamm", "health", "--in-sync"]
    interval: 5s
    timeout: 10s
    start_period: 30m

x-environment: &environment
  KLAMM_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: klamm1:29092,klamm2:29092,klamm3:29092
  # Whoever knows it can act as a node. Choose your own where others can reach the containers: openssl rand -hex 32
  KLAMM_CLUSTER_SECRET: ${KLAMM_CLUSTER_SECRET:-only-for-a-first-try}
  KLAMM_LISTENERS: HOST://:9092,CONTAINERS://:29092
  KLAMM_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
  KLAMM_INTER_BROKER_LISTENER_NAME: CONTAINERS

services:
  klamm1:
    <<: *node
    environment:
      <<: *environment
      KLAMM_NODE_ID: 1
      KLAMM_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,CONTAINERS://klamm1:29092
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data1:/var/lib/klamm"]
  klamm2:
    <<: *node
    environment:
      <<: *environment
      KLAMM_NODE_ID: 2
      KLAMM_ADVERTISED_LISTENERS: HOST://127.0.0.1:9093,CONTAINERS://klamm2:29092
    ports: ["127.0.0.1:9093:9092"]
    volumes: ["data2:/var/lib/klamm"]
  klamm3:
    <<: *node
    environment:
      <<: *environment
      KLAMM_NODE_ID: 3
      KLAMM_ADVERTISED_LISTENERS: HOST://127.0.0.1:9094,CONTAINERS://klamm3:29092
    ports: ["127.0.0.1:9094:9092"]
    volumes: ["data3:/var/lib/klamm"]

volumes:
  data1:
  data2:
  data3:
