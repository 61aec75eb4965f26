# The broker of compose.yaml, and a worker of Kafka Connect with its REST API at localhost:8083:
#   docker compose -f packaging/docker/connect.yaml up
# Unpack each connector into its own folder in packaging/docker/plugins.
include:
  - compose.yaml

services:
  connect:
    image: apache/kafka:4.3.1
    command: ["/opt/kafka/bin/connect-distributed.sh", "/etc/connect.properties"]
    depends_on:
      klamm:
        condition: service_healthy
    ports:
      # The API has no login.
      - "127.0.0.1:8083:8083"
    configs:
      - source: worker
        target: /etc/connect.properties
    volumes:
      - ./plugins:/plugins:ro
    restart: unless-stopped

configs:
  worker:
    content: |
      bootstrap.servers=klamm:29092
      listeners=http://:8083
      plugin.path=/plugins
      key.converter=org.apache.kafka.connect.json.JsonConverter
      value.converter=org.apache.kafka.connect.json.JsonConverter
      group.id=connect-workers
      config.storage.topic=connect-configs
      offset.storage.topic=connect-offsets
      status.storage.topic=connect-status
      # Connect's default of 3 fails with one node. -1 is the default of the brokers.
      config.storage.replication.factor=-1
      offset.storage.replication.factor=-1
      status.storage.replication.factor=-1
