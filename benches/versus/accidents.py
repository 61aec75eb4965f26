"""The accidents of `benches/accidents`. Each returns the values that the application has received.

A record counts as lost if the producer got its acknowledgement, and the application never gets its value.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    AcknowledgeType,
    Consumer,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic, OffsetSpec

from .brokers import wait_for
from .clusters import Cluster
from .volumes import Volume, volume

RECORDS = 1000
VALUES = [f"payment-{number:04}".encode() for number in range(RECORDS)]
# A consumer that has received this value has passed all of `VALUES`.
LAST = b"last"
TOPIC = "payments"
DAY = 24 * 3600
OUTAGE_SECONDS = 20
# Longer than all retries of a job, and than any repair or election.
TIMEOUT_SECONDS = 120
SETTINGS = {
    "log.retention.check.interval.ms": 1000,
    # The default of both brokers, which the other benchmarks shorten.
    "log.segment.delete.delay.ms": 60_000,
}


class Scene:
    """A running cluster with the topic, and the clients of its application."""

    def __init__(self, cluster: Cluster, binary: Path, disk: Volume | None) -> None:
        self.cluster, self.binary, self.disk = cluster, binary, disk
        self.config: dict[str, Any] = {"bootstrap.servers": cluster.addresses, "log_level": 0}
        self.admin = AdminClient(self.config)
        self.create(TOPIC)

    def klamm(self, *arguments: str) -> bool:
        """Whether the command succeeds. Most commands also work with Kafka."""
        command = [str(self.binary), *arguments, "--bootstrap-server", self.cluster.addresses]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def create(self, topic: str, configs: dict[str, str] | None = None) -> None:
        new = NewTopic(topic, 1, 3, config={"min.insync.replicas": "2"} | (configs or {}))
        self.admin.create_topics([new])[topic].result()

    def produce(self, values: Iterable[bytes], topic: str = TOPIC, **options: int) -> None:
        producer, errors = Producer(self.config), []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda it, _: errors.append(it), **options)
        if producer.flush(TIMEOUT_SECONDS) or any(errors):
            raise SystemExit(f"{self.cluster.name} has not acknowledged all records: {set(errors)}")

    def offset(self, topic: str, which: OffsetSpec) -> int | None:
        partition = TopicPartition(topic, 0)
        try:
            # Otherwise librdkafka may keep the metadata of a restart, in which there was no leader.
            self.admin.list_topics(topic, 10)
            return self.admin.list_offsets({partition: which})[partition].result().offset
        except KafkaException:
            return None

    def wait_until_expired(self, topic: str) -> None:
        wait_for(lambda: bool(self.offset(topic, OffsetSpec.earliest())), f"{topic} to expire")

    def wait_for_retention(self) -> None:
        """Waits for a whole retention check. Without it, a broker would pass by doing nothing."""
        for topic in ("expires-first", "expires-later"):
            self.create(topic, {"retention.ms": "1"})
            self.produce([LAST], topic)
            self.wait_until_expired(topic)

    @contextmanager
    def member(self) -> Iterator[Consumer]:
        """A consumer of the application's group. It commits its position when it closes."""
        with closing(Consumer(self.config | {"group.id": "billing"})) as consumer:
            consumer.subscribe([TOPIC])
            yield consumer

    def catch_up(self, consumer: Consumer, partition: int = 0) -> set[bytes]:
        """Reads until the consumer has reached new records of the partition."""
        received: set[bytes] = set()

        def has_caught_up() -> bool:
            self.produce([LAST], partition=partition)
            records = [it for it in consumer.consume(2 * RECORDS, 1) if not it.error()]
            received.update(it.value() for it in records)
            return any(it.value() == LAST and it.partition() == partition for it in records)

        wait_for(has_caught_up, "the consumer to catch up")
        return received

    def read_from_beginning(self) -> set[bytes]:
        with closing(Consumer(self.config | {"group.id": "audit"})) as consumer:
            consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
            return self.catch_up(consumer)


def power_failure(scene: Scene) -> set[bytes]:
    assert scene.disk
    # Only the records are recent. The topic and its files have long been on disk.
    scene.produce([LAST])
    os.sync()
    scene.produce(VALUES)
    scene.disk.lose_power()
    scene.cluster.kill(signal.SIGKILL)
    scene.disk.mount_again()
    scene.cluster.start()
    return scene.read_from_beginning()


def old_timestamps(scene: Scene) -> set[bytes]:
    scene.produce(VALUES, timestamp=round((time.time() - 30 * DAY) * 1000))
    scene.wait_for_retention()
    return scene.read_from_beginning()


def added_partition(scene: Scene) -> set[bytes]:
    with scene.member() as consumer:
        scene.catch_up(consumer)
    scene.admin.create_partitions([NewPartitions(TOPIC, 2)])[TOPIC].result()

    def is_known_to_all_nodes() -> bool:
        clients = (
            AdminClient(scene.config | {"bootstrap.servers": node.address})
            for node in scene.cluster.nodes
        )
        return all(len(it.list_topics(TOPIC, 10).topics[TOPIC].partitions) == 2 for it in clients)

    wait_for(is_known_to_all_nodes, "the new partition")
    scene.produce(VALUES, partition=1)
    with scene.member() as consumer:
        return scene.catch_up(consumer, partition=1)


def long_pause(scene: Scene) -> set[bytes]:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        raise SystemExit("libfaketime is missing: install the Debian package libfaketime")
    with scene.member() as consumer:
        scene.catch_up(consumer)
    scene.produce(VALUES)
    # No group reads this topic, so its expiry shows that the brokers believe their clocks.
    scene.create("unread")
    scene.produce([LAST], "unread")
    scene.cluster.kill()
    for node in scene.cluster.nodes:
        node.environment = {
            "LD_PRELOAD": str(library),
            "FAKETIME": "+8d",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        }
    scene.cluster.start()
    scene.wait_until_expired("unread")
    scene.wait_for_retention()
    with scene.member() as consumer:
        return scene.catch_up(consumer)


def failing_worker(scene: Scene) -> set[bytes]:
    config = {"group.id": "workers", "share.acknowledgement.mode": "explicit"}
    done: set[bytes] = set()
    with closing(ShareConsumer(scene.config | config)) as worker:
        worker.subscribe([TOPIC])

        def work(outcome: AcknowledgeType) -> None:
            for job in (it for it in worker.poll(0.5) if not it.error()):
                worker.acknowledge(job, outcome)
                if outcome == AcknowledgeType.ACCEPT:
                    done.add(job.value())
            worker.commit_sync()

        def has_started() -> bool:
            scene.produce([LAST])
            work(AcknowledgeType.ACCEPT)
            return LAST in done

        wait_for(has_started, "the worker to get its first job")
        scene.produce(VALUES)
        recovery = time.monotonic() + OUTAGE_SECONDS
        while time.monotonic() < recovery:
            work(AcknowledgeType.RELEASE)
        while time.monotonic() < recovery + TIMEOUT_SECONDS and not done.issuperset(VALUES):
            work(AcknowledgeType.ACCEPT)
    return done


def flipped_bit(scene: Scene) -> set[bytes]:
    scene.produce(VALUES)
    value = VALUES[RECORDS // 2]
    partition = scene.admin.list_topics(TOPIC, 10).topics[TOPIC].partitions[0]
    # The preferred leader stops, has its bit flipped, and leads again.
    node = scene.cluster.node_with_id(partition.replicas[0])
    node.kill()
    [segment] = (node.data / f"{TOPIC}-0").glob("*.log")
    with segment.open("r+b") as file:
        file.seek(file.read().index(value))
        file.write(bytes([value[0] ^ 1]))
    node.start()

    def leads_again() -> bool:
        scene.klamm("cluster", "elect")
        now = scene.admin.list_topics(TOPIC, 10).topics[TOPIC].partitions[0]
        return now.leader == partition.replicas[0]

    wait_for(leads_again, "the preferred leader")
    return scene.read_from_beginning()


def deleted_topic(scene: Scene) -> set[bytes]:
    scene.produce(VALUES)
    scene.admin.delete_topics([TOPIC])[TOPIC].result()
    wait_for(lambda: TOPIC not in scene.admin.list_topics(timeout=10).topics, "the deletion")
    if not scene.klamm("topic", "restore", TOPIC):
        # Kafka has no request that restores a topic, so its operator can only create it again.
        scene.create(TOPIC)
    return scene.read_from_beginning()


@dataclass(frozen=True)
class Accident:
    title: str
    happen: Callable[[Scene], set[bytes]]
    needs_volume: bool = False


ACCIDENTS = {
    "power-failure": Accident(
        "All nodes lose power right after the acknowledgements", power_failure, needs_volume=True
    ),
    "old-timestamps": Accident(
        "A backfill has timestamps from 30 days ago, and the retention check runs", old_timestamps
    ),
    "added-partition": Accident(
        "A partition is added, and gets records before the consumer group sees it", added_partition
    ),
    "long-pause": Accident("A consumer group is stopped for eight days", long_pause),
    "failing-worker": Accident(
        f"The worker of a share group fails every job for {OUTAGE_SECONDS} seconds", failing_worker
    ),
    "flipped-bit": Accident("One bit of one record flips on the leader's disk", flipped_bit),
    "deleted-topic": Accident("A topic is deleted by mistake", deleted_topic),
}


def count_lost(accident: Accident, cluster: Cluster, binary: Path) -> int:
    with ExitStack() as stack:
        disk = stack.enter_context(volume()) if accident.needs_volume else None
        stack.callback(cluster.kill, signal.SIGKILL)
        for node in cluster.nodes:
            node.own_settings |= SETTINGS
            node.data = disk.path / node.data.name if disk else node.data
        cluster.format()
        cluster.start()
        return len(set(VALUES) - accident.happen(Scene(cluster, binary, disk)))
