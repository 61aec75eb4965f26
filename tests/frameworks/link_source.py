"""The brokers that the suites `link` and `checklist` copy from."""

import subprocess
from pathlib import Path

from broker import KAFKA_SETTINGS, Broker, Kafka
from credentials import Credentials

SETTINGS = {
    # Clients of earlier tests would create a deleted topic again.
    "auto.create.topics.enable": "false",
    # Differs from klamm's default, so mirrors must get it as a topic key.
    "log.retention.hours": 1000,
    # Kafka stores a deletion of records only with this checkpoint, by default once a minute.
    "log.flush.start.offset.checkpoint.interval.ms": 1000,
    "log.initial.task.delay.ms": 1000,
    # Kafka starts and recovers faster with few logs.
    "offsets.topic.num.partitions": 2,
    "share.coordinator.state.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
}
TARGET_SETTINGS = {
    "auto.create.topics.enable": "false",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


class Source(Kafka):
    """It has every kind of listener, so that one start serves all tests."""

    def __init__(self, home: Path, port: int, jars: Path) -> None:
        super().__init__(home, port, jars, Credentials(home / "credentials"))

    def _java(self, *flags: str) -> list[str]:
        return super()._java("-XX:TieredStopAtLevel=1", *flags)

    def _properties(self) -> str:
        more = "".join(f"{key}={value}\n" for key, value in SETTINGS.items())
        return super()._properties() + more

    def environment(self) -> dict[str, str]:
        return {"SOURCE_DATA": str(self.data), **self.credentials.environment(self.port)}


class OlderSource(Broker):
    """A Kafka with ZooKeeper, which listens on the next port."""

    def __init__(self, home: Path, port: int, jars: Path) -> None:
        super().__init__(home, port)
        self.zookeeper: subprocess.Popen[bytes] | None = None
        self.java = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
        self.java += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{jars}/*"]

    def _file(self, name: str, settings: dict) -> str:
        (self.home / name).write_text("".join(f"{key}={it}\n" for key, it in settings.items()))
        return str(self.home / name)

    def command(self) -> list[str]:
        settings = {
            "zookeeper.connect": f"127.0.0.1:{self.port + 1}",
            "zookeeper.connection.timeout.ms": 60_000,
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": self.data,
            "log.cleaner.backoff.ms": 200,
            "log.cleaner.dedupe.buffer.size": 4 << 20,
            "group.initial.rebalance.delay.ms": 0,
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "super.users": "User:ANONYMOUS",
            **SETTINGS,
            **KAFKA_SETTINGS,
        }
        return [*self.java, "kafka.Kafka", self._file("server.properties", settings)]

    def start(self) -> None:
        settings = {
            "dataDir": self.home / "zookeeper",
            "clientPortAddress": "127.0.0.1",
            "clientPort": self.port + 1,
            "admin.enableServer": "false",
            "forceSync": "no",
        }
        words = ["org.apache.zookeeper.server.ZooKeeperServerMain", self._file("zoo.cfg", settings)]
        with (self.home / "zookeeper.log").open("ab") as log:
            self.zookeeper = self.zookeeper or subprocess.Popen(
                [*self.java, *words], stdout=log, stderr=log, stdin=subprocess.DEVNULL
            )
        super().start()

    def kill(self) -> None:
        super().kill()
        if self.zookeeper:
            self.zookeeper.kill()
            self.zookeeper.wait()
            self.zookeeper = None

    def environment(self) -> dict[str, str]:
        return {"SOURCE_DATA": str(self.data), "LOGINS": ""}
