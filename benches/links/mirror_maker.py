"""MirrorMaker 2 as a connector of a standalone Connect worker. Its JVM stays warm from one copy to the next.

It has only the connector for records. Those for checkpoints and heartbeats would cost it more time.
"""

import http.client
import itertools
import json
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from versus.brokers import KAFKA_JVM, Broker, wait_for

VERSION = "4.3.2"
# The heap of bin/connect-standalone.sh.
JVM = [option for option in KAFKA_JVM if not option.startswith("-Xm")] + ["-Xms256m", "-Xmx2g"]
CONVERTER = "org.apache.kafka.connect.converters.ByteArrayConverter"
# Large batches, polls and socket buffers. Kafka's defaults are for small loads.
FOR_THROUGHPUT = {
    "consumer.max.poll.records": 2000,
    "consumer.receive.buffer.bytes": -1,
    "producer.override.batch.size": 512 << 10,
    "producer.override.buffer.memory": 64 << 20,
    "producer.override.linger.ms": 50,
    "producer.override.max.request.size": 4 << 20,
    "producer.override.send.buffer.bytes": -1,
}
FOR_DELAY = {"producer.override.linger.ms": 0}


class MirrorMaker(Broker):
    def __init__(self, port: int, work: Path, lib: Path, source: Broker) -> None:
        super().__init__("mirror-maker", port, work)
        self.lib, self.source = lib, source
        self.config = self.log.with_suffix(".properties")
        self.copies = itertools.count()

    def command(self) -> list[str]:
        main = "org.apache.kafka.connect.cli.ConnectStandalone"
        return ["java", *JVM, "-cp", f"{self.lib}/*", main, str(self.config)]

    def format(self) -> None:
        super().format()
        settings = {
            # The worker only reads a cluster id here. Each connector names its target.
            "bootstrap.servers": self.source.address,
            "listeners": f"http://{self.address}",
            "key.converter": CONVERTER,
            "value.converter": CONVERTER,
            "header.converter": CONVERTER,
            "offset.storage.file.filename": self.data / "offsets",
            "plugin.discovery": "service_load",
        }
        self.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def wait(self) -> None:
        super().wait()
        wait_for(lambda: self.ask("GET", "/health")[0] == 200, "the Connect worker to be ready")

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            text = json.dumps(body) if body else None
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()

    @contextmanager
    def copying(self, topic: str, target: Broker, tuning: dict[str, int]) -> Iterator[None]:
        """A connector with a new name begins at the first offsets."""
        path = f"/connectors/copy-{next(self.copies)}"
        settings = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
            "tasks.max": len(os.sched_getaffinity(0)),
            "topics": topic,
            "source.cluster.alias": "source",
            "source.cluster.bootstrap.servers": self.source.address,
            "target.cluster.bootstrap.servers": target.address,
            "producer.override.bootstrap.servers": target.address,
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "replication.factor": 1,
            "offset-syncs.topic.replication.factor": 1,
            "sync.topic.acls.enabled": "false",
            **tuning,
        }
        logged = self.log.stat().st_size
        status, text = self.ask("PUT", f"{path}/config", {k: str(v) for k, v in settings.items()})
        if status != 201:
            raise SystemExit(f"MirrorMaker rejects the connector: {text}")
        yield
        self.check_applied(tuning, logged)
        self.ask("DELETE", path)

    def check_applied(self, tuning: dict[str, int], logged: int) -> None:
        """MirrorMaker ignores a key with a wrong prefix, which would make the comparison unfair."""
        log = self.log.read_bytes()[logged:].decode(errors="replace")
        for key, value in tuning.items():
            name = key.removeprefix("consumer.").removeprefix("producer.override.")
            if f"\t{name} = {value}\n" not in log:
                raise SystemExit(f"MirrorMaker has not applied {key}={value}")
