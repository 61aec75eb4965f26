"""The Kafka that the suite `link` copies from. It has every kind of listener, so that one start serves all tests."""

from pathlib import Path

from broker import Kafka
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
    def __init__(self, home: Path, port: int, jars: Path) -> None:
        super().__init__(home, port, jars, Credentials(home / "credentials"))

    def _java(self, *flags: str) -> list[str]:
        return super()._java("-XX:TieredStopAtLevel=1", *flags)

    def _properties(self) -> str:
        more = "".join(f"{key}={value}\n" for key, value in SETTINGS.items())
        return super()._properties() + more

    def environment(self) -> dict[str, str]:
        return {"SOURCE_DATA": str(self.data), **self.credentials.environment(self.port)}
