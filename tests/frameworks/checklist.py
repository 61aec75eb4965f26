"""The steps of docs/from-kafka.md, from a Kafka with ZooKeeper that has records in all formats."""

import socket
import struct
import threading
import time
from contextlib import closing

import topics
from confluent_kafka import Consumer, Producer, TopicPartition
from link.commands import (
    SOURCE,
    TARGET,
    TARGET_CONTROL,
    Link,
    answer,
    contains,
    create,
    klamm,
    records,
    segment,
)
from patience import eventually
from suite import control, equal

FORMATS = {0: "0.9.0", 1: "0.10.2"}
CODECS = ("none", "gzip", "snappy", "lz4")
GROUPS = 600


def write(topic: str, keys: range, at: str = SOURCE, codec: str = "none", ahead: int = 0) -> None:
    """Writes one batch without idempotence, which the old formats do not have."""
    producer = Producer({"bootstrap.servers": at, "compression.type": codec, "linger.ms": 1000})
    producer.list_topics(topic, timeout=30)
    errors, when = [], int(time.time() + ahead) * 1000
    for key in keys:
        value = f"{codec} {key} " * 20
        producer.produce(
            topic, value, str(key), 0, lambda error, _: errors.append(error), timestamp=when
        )
    producer.flush(60)
    equal([None] * len(keys), errors, f"errors of the writes to {topic}")


def commit_idle_groups(topic: str) -> None:
    """With OffsetCommit v2, because a client for each group would take minutes."""

    def text(word: str) -> bytes:
        return struct.pack(">h", len(word)) + word.encode()

    host, port = SOURCE.split(":")
    rest = struct.pack(">ihqi", -1, 0, -1, 1) + text(topic) + struct.pack(">iiqh", 1, 0, 1, 0)
    with socket.create_connection((host, int(port))) as connection:
        answers = connection.makefile("rb")
        for number in range(GROUPS):
            request = struct.pack(">hhih", 8, 2, 0, 0) + text(f"move-{number}") + rest
            connection.sendall(struct.pack(">i", len(request)) + request)
            equal(b"\0\0", answers.read(int.from_bytes(answers.read(4)))[-2:], "a commit's error")


def move() -> None:
    topic = create("move.orders")
    write(topic, range(100))
    klamm("consume", topic, "--group", "move", "--from-beginning", "--max-messages", 70, at=SOURCE)
    commit_idle_groups(topic)
    klamm("acl", "allow", "alice", "read", topic, at=SOURCE)
    contains(klamm("acl", "copy", "--from", SOURCE, "--subjects"), f"{topic}-value")
    with Link("move", "--forward-writes") as link:
        link.verify(topic)
        link.lets_move("move")
        read = klamm("consume", topic, "--group", "move", "--exit-at-end").splitlines()
        equal(list(range(70, 100)), [int(it.split()[1]) for it in read], "records after the move")
        # This Kafka accepts any timestamp.
        write(topic, range(100, 101), TARGET, ahead=7200)
        klamm("produce", topic, "-K", ":", given="101:idempotent\n")
        klamm("link", "promote", link.name, "--quiet-for", "1s", "--dry-run")

        promotion, count = threading.Thread(target=link.promote), 102
        promotion.start()
        while promotion.is_alive():
            write(topic, range(count, count + 1), TARGET)
            count += 1
        write(topic, range(count, count + 1), TARGET, ahead=7200)
        equal(list(range(count + 1)), [int(it.key) for it in records(topic, TARGET)], "the keys")
        link.verify(topic)
        klamm("link", "delete", link.name)
    equal(GROUPS + 1, len(answer("group", "list")), "groups")
    with closing(Consumer({"bootstrap.servers": TARGET, "group.id": f"move-{GROUPS - 1}"})) as last:
        equal(1, last.committed([TopicPartition(topic, 0)])[0].offset, "the last group's offset")


def contents(topic: str, at: str) -> list[tuple]:
    """A record of format v0 has no timestamp."""
    return [(it.offset, it.key, it.value, max(it.time, 0)) for it in records(topic, at)]


def old_formats() -> None:
    names = [create(f"formats.v{n}", message_format_version=it) for n, it in FORMATS.items()]
    appended = {"message_format_version": FORMATS[1], "message_timestamp_type": "LogAppendTime"}
    names.append(create("formats.appended", **appended))
    for topic in names:
        for codec in CODECS:
            write(topic, range(5), codec=codec)
    equal([0, 1, 1], [segment(it).read_bytes()[16] for it in names], "the formats")
    klamm("topic", "delete-records", "formats.v1", "--offset", 7, at=SOURCE)
    often = {"segment_ms": "1", "min_cleanable_dirty_ratio": "0", "cleanup_policy": "compact"}
    table = create("formats.table", message_format_version=FORMATS[1], **often)
    write(table, range(6), codec="gzip")

    def is_compacted() -> bool:
        write(table, range(0, 6, 2), codec="snappy")
        return [it.offset for it in records(table, SOURCE)[:3]] == [1, 3, 5]

    eventually("Kafka compacts the table", is_compacted)
    with Link("formats") as link:
        link.reaches_the_end(*names)
        # The node compares its last batches with the messages again.
        control("restart", TARGET_CONTROL)
        for topic in names:
            topics.configure(topic, message_format_version="2.8")
        for topic in names:
            write(topic, range(5))
        link.promote()
        link.verify(table, *names)
    for topic in names:
        equal(contents(topic, SOURCE), contents(topic, TARGET), f"records of {topic}")
    equal(
        contents(table, SOURCE)[:3], contents(table, TARGET)[:3], "the first records of the table"
    )
    topics.create("copied", 1, TARGET)
    klamm("topic", "copy", "formats.v0", "copied", "--to", TARGET, at=SOURCE)
    theirs, ours = contents("formats.v0", SOURCE), contents("copied", TARGET)
    equal([it[:3] for it in theirs], [it[:3] for it in ours], "records of `topic copy`")


PROMISES = {"move": move, "old-formats": old_formats}
NEEDS: dict[str, str] = {}
