# syntax=docker/dockerfile:1
# After the image klamm: docker build -t klamm-testcontainers packaging/docker/testcontainers

FROM busybox:1.37-musl AS shell

FROM klamm
COPY --from=shell /bin /bin
COPY --chmod=0755 bash /bin/bash
COPY --chmod=0755 run /etc/kafka/docker/run
COPY --chmod=0755 run /etc/confluent/docker/run
# Testcontainers passes a whole command line.
ENTRYPOINT []
CMD ["/etc/kafka/docker/run"]
