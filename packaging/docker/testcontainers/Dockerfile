# syntax=docker/dockerfile:1
# After the image klamm:
# docker build -t klamm-testcontainers -t klamm-testcontainers:8.0.0 packaging/docker/testcontainers

FROM busybox:1.37-musl AS shell

FROM klamm
COPY --from=shell /bin /bin
COPY --chmod=0755 bash /bin/bash
COPY --chmod=0755 commands /usr/local/bin
COPY --chmod=0755 confluent/run /etc/kafka/docker/run
# The modules' start scripts edit and create files here, and in the working directory.
COPY --chmod=0755 --chown=65532:65532 confluent /etc/confluent/docker
WORKDIR /tmp
# A test that waits for the health check should not wait for ten seconds.
HEALTHCHECK --interval=1s --timeout=10s --start-period=30m CMD ["/usr/bin/klamm", "health"]
# Testcontainers passes a whole command line.
ENTRYPOINT []
CMD ["/etc/kafka/docker/run"]
