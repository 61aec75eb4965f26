"""Runs unmodified MirrorMaker 2 between two brokers, west and east.

Each test has its own topics and cluster aliases, and therefore its own internal topics. The name of
a copy starts with the alias of its source.
"""

import os
import struct
import time
from collections import Counter, defaultdict

import topics
from confluent_kafka import Consumer
from patience import eventually
from program import Program
from suite import QUICK, control, equal
from workers import PORT, properties

RECORDS = 3_000 if QUICK else 30_000
PARTITIONS = 3
# The timestamp of the first record. It must be recent, or retention would delete the records.
BEGIN = int(time.time() * 1000) - 3_600_000
WEST, EAST = topics.BOOTSTRAP, os.environ["TARGET_BOOTSTRAP"]
SOURCE_CONTROL, TARGET_CONTROL = "BROKER_CONTROL", "TARGET_CONTROL"
ONE = (
    "offset-syncs",
    "checkpoints",
    "heartbeats",
    "offset.storage",
    "config.storage",
    "status.storage",
)
EVERY_SECOND = (
    "refresh.topics",
    "refresh.groups",
    "sync.topic.configs",
    "emit.checkpoints",
    "sync.group.offsets",
    "emit.heartbeats",
)
# Worker settings. Each worker belongs to the cluster that it writes to.
WORKER = {
    "offset.flush.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 1000,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 1000,
}


class Mirror:
    """Copies the topics `name.…` of west to east, where they are `name-west.name.…`."""

    def __init__(self, name: str, **more):
        self.name, self.alias, self.other = name, f"{name}-west", f"{name}-east"
        control("start", TARGET_CONTROL)
        settings = {
            "clusters": f"{self.alias}, {self.other}",
            f"{self.alias}.bootstrap.servers": WEST,
            f"{self.other}.bootstrap.servers": EAST,
            f"{self.alias}->{self.other}.enabled": "true",
            "topics": rf"{name}\..*",
            "groups": f"{name}-.*",
            "replication.factor": 1,
            **{
                f"{kind}{'.topic' if '.' not in kind else ''}.replication.factor": 1 for kind in ONE
            },
            **{f"{what}.interval.seconds": 1 for what in EVERY_SECOND},
            "sync.group.offsets.enabled": "true",
            **{
                f"{alias}.{key}": value
                for alias in (self.alias, self.other)
                for key, value in WORKER.items()
            },
            **more,
        }
        self.program = Program(
            name, "org.apache.kafka.connect.mirror.MirrorMaker", properties(name, settings)
        )

    def copy(self, topic: str) -> str:
        return f"{self.alias}.{topic}"

    def appears(self, topic: str) -> topics.Reader:
        """Waits until the copy exists and returns a reader for it."""
        copy = self.copy(topic)
        self.eventually(f"{copy} is created", lambda: copy in topics.names(EAST))
        return topics.Reader(copy, EAST)

    def eventually(self, what: str, condition) -> None:
        def so() -> bool:
            self.program.check()
            return condition()

        eventually(what, so)


def filled(
    topic: str,
    first: int,
    count: int,
    partitions: int = PARTITIONS,
    at: str = WEST,
    table: bool = False,
) -> None:
    """Writes numbered records across the partitions.

    Some have headers, no value, or no key. With `table`, all have a key.
    """
    topics.write(topic, [_made(n, n % partitions, table) for n in range(first, first + count)], at)


def _made(n: int, partition: int, table: bool) -> tuple:
    key = None if n % 7 == 0 and not table else f"k{n:07d}"
    value = None if n % 11 == 0 and key else f"{n:07d} goes west to east"
    headers = [("number", b"%d" % n), ("empty", b""), ("none", None)] if n % 3 == 0 else []
    return key, value, BEGIN + n, partition, headers


def carried(records) -> dict:
    """The fields that a copy must preserve, by partition and in log order."""
    found = defaultdict(list)
    for record in records:
        found[record.partition].append((record.key, record.value, record.time, record.headers))
    return dict(found)


def copied() -> None:
    """Mirrors records, configs and added partitions in both directions, without cycles."""
    orders, prices = "both.orders", "both.prices"
    topics.create(orders, PARTITIONS, retention_ms="86400000", max_message_bytes="2000000")
    topics.create(prices, 1, cleanup_policy="compact", segment_bytes="2097152")
    control("start", TARGET_CONTROL)
    topics.create(prices, 1, EAST)
    filled(orders, 0, RECORDS)
    filled(prices, 0, RECORDS // 10, 1, table=True)
    filled(prices, 0, 50, 1, EAST, table=True)
    mirror = Mirror("both", **{"both-east->both-west.enabled": "true"})
    there, priced = mirror.appears(orders), mirror.appears(prices)
    mirror.eventually("orders are copied", lambda: len(there.read()) >= RECORDS)
    equal(PARTITIONS, len(topics.partitions(mirror.copy(orders), EAST)), "partitions of the copy")
    configs = topics.config(mirror.copy(orders), EAST)
    equal(
        ("86400000", "2000000"),
        (configs["retention.ms"], configs["max.message.bytes"]),
        "configuration of the copy",
    )
    configs = topics.config(mirror.copy(prices), EAST)
    equal(
        ("compact", "2097152"),
        (configs["cleanup.policy"], configs["segment.bytes"]),
        "configuration of the copied table",
    )
    # A change on the source is copied. A config that is set only on the copy is removed.
    topics.configure(mirror.copy(orders), EAST, flush_messages="77")
    topics.configure(orders, retention_ms="172800000")

    def follows() -> bool:
        now = topics.config(mirror.copy(orders), EAST)
        return now["retention.ms"] == "172800000" and now["flush.messages"] != "77"

    mirror.eventually("the configuration follows", follows)
    topics.widen(orders, PARTITIONS + 2)
    mirror.eventually(
        "the copy has the new partitions",
        lambda: len(topics.partitions(mirror.copy(orders), EAST)) == PARTITIONS + 2,
    )
    filled(orders, RECORDS, RECORDS // 10, PARTITIONS + 2)
    there.close()
    there = topics.Reader(mirror.copy(orders), EAST)
    mirror.eventually(
        "the new partitions are copied", lambda: len(there.read()) >= RECORDS + RECORDS // 10
    )
    back = "both-east.both.prices"
    mirror.eventually(
        "the other direction",
        lambda: back in topics.names() and sum(topics.offsets(back).values()) == 50,
    )
    mirror.eventually("the table is copied", lambda: len(priced.read()) >= RECORDS // 10)
    mirror.program.stop()
    equal(carried(topics.Reader(orders).read()), carried(there.read()), "records of the copy")
    equal(
        carried(topics.Reader(prices).read()), carried(priced.read()), "records of the copied table"
    )
    rounds = [
        name
        for name in topics.names() | topics.names(EAST)
        if name.count("both-") > 1 and not name.endswith(".internal")
    ]
    equal(
        [],
        [name for name in rounds if "heartbeats" not in name],
        "topics copied back to where they came from",
    )


def groups() -> None:
    """A group's offsets are translated and committed in the east, so that it can continue there."""
    topic, group = "move.orders", "move-readers"
    topics.create(topic, PARTITIONS)
    filled(topic, 0, RECORDS)
    half = consumed(group, topic, WEST, RECORDS // 2)
    mirror = Mirror("move")
    copy, reader = mirror.copy(topic), mirror.appears(topic)
    mirror.eventually("all is copied", lambda: len(reader.read()) >= RECORDS)

    def synced() -> dict:
        return {
            part: offset
            for (name, part), offset in topics.committed(group, EAST).items()
            if name == copy
        }

    west = {part: offset for (_, part), offset in topics.committed(group).items()}
    mirror.eventually("offsets are committed for the group", lambda: synced().keys() == west.keys())
    ahead = {part: offset for part, offset in synced().items() if offset > west[part]}
    equal({}, ahead, "offsets in the east that would skip records")
    # Once the group has read everything in the west, the translated offsets are exact.
    all_ = half | consumed(group, topic, WEST, RECORDS - len(half))
    equal(RECORDS, len(all_), "records read in the west")
    ends = topics.offsets(copy, EAST)
    mirror.eventually("the group's offsets reach the end of the copy", lambda: synced() == ends)
    told = Program.answer("klamm.frameworks.Failover", EAST, mirror.alias, group)
    expected = {f"offset {copy} {part} {end}" for part, end in ends.items()}
    equal(
        expected,
        {line for line in told if line.startswith("offset")},
        "offsets that MirrorClient translates",
    )
    assert "hops 1" in told, f"upstream clusters: {told}"
    assert f"checkpoints {mirror.alias}.checkpoints.internal" in told, (
        f"topics of checkpoints: {told}"
    )
    equal(
        "compact",
        topics.config(f"{mirror.alias}.checkpoints.internal", EAST)["cleanup.policy"],
        "policy of the checkpoints",
    )
    filled(topic, RECORDS, 100)
    mirror.eventually("the rest is copied", lambda: len(reader.read()) >= RECORDS + 100)
    mirror.program.stop()
    rest = consumed(group, copy, EAST, 100)
    equal(
        {f"{n:07d}" for n in range(RECORDS, RECORDS + 100)},
        rest,
        "records that the group reads after moving to the east",
    )


def consumed(group: str, topic: str, bootstrap: str, count: int) -> set:
    """Reads and commits at least `count` records as a group member. Returns their numbers."""
    settings = {
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "session.timeout.ms": 6000,
    }
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, **settings})
    consumer.subscribe([topic])
    numbers = set()

    def enough() -> bool:
        for message in consumer.consume(min(500, count - len(numbers)), timeout=0.5):
            assert message.error() is None, message.error()
            numbers.add(f"{message.timestamp()[1] - BEGIN:07d}")
        return len(numbers) >= count

    eventually(f"{count} records of {topic}", enough)
    consumer.commit(asynchronous=False)
    consumer.close()
    return numbers


def heartbeats() -> None:
    """Heartbeats are written in the west and copied to the east. Their key names both clusters."""
    mirror = Mirror("pulse")
    copy = mirror.copy("heartbeats")
    mirror.eventually("heartbeats are copied", lambda: copy in topics.names(EAST))
    reader = topics.Reader(copy, EAST, text=False)
    key = b"".join(
        struct.pack(">h", len(word)) + word.encode() for word in (mirror.other, mirror.alias)
    )

    def beats() -> list:
        return [struct.unpack(">hq", record.value) for record in reader.read() if record.key == key]

    mirror.eventually("five heartbeats", lambda: len(beats()) >= 5)
    times = [when for version, when in beats() if version == 0]
    assert times == sorted(set(times)), f"heartbeat timestamps do not increase: {times}"
    mirror.program.stop()


def killed() -> None:
    """Kills MirrorMaker and both brokers while copying.

    Records may be duplicated, but must not be lost or reordered.
    """
    topic = "kill.orders"
    topics.create(topic, PARTITIONS)
    filled(topic, 0, RECORDS)
    mirror = Mirror("kill")
    reader = mirror.appears(topic)
    end = _through_kills(mirror, topic, reader)
    mirror.eventually(
        "all is copied", lambda: len({record.time for record in reader.read()}) >= end
    )
    mirror.program.stop()
    got = carried(reader.read())
    for partition, records in carried(topics.Reader(topic).read()).items():
        seen = Counter(got[partition])
        equal(set(records), set(seen), f"records of the copy's partition {partition}")
        equal(
            records,
            list(dict.fromkeys(got[partition])),
            f"order in the copy's partition {partition}",
        )


def exactly_once() -> None:
    topic = "once.orders"
    topics.create(topic, PARTITIONS)
    filled(topic, 0, RECORDS)
    more = {
        "once-east.exactly.once.source.support": "enabled",
        "dedicated.mode.enable.internal.rest": "true",
        "listeners": f"http://127.0.0.1:{PORT}",
    }
    mirror = Mirror("once", **more)
    reader = mirror.appears(topic)
    end = _through_kills(mirror, topic, reader)
    mirror.eventually("all is copied", lambda: len(reader.read()) >= end)
    mirror.program.stop()
    topics.settled(reader.topic, bootstrap=EAST)
    equal(carried(topics.Reader(topic).read()), carried(reader.read()), "records of the copy")
    # Transaction markers take up offsets, so the end offsets must exceed the number of records.
    assert sum(topics.offsets(reader.topic, EAST).values()) > len(reader.read()), (
        "the copy was not written in transactions"
    )


def _through_kills(mirror: Mirror, topic: str, reader: topics.Reader) -> int:
    """Kills MirrorMaker, the source and the target in turn under load. Returns the record count."""

    def reaches(count: int) -> None:
        mirror.eventually(f"{count} records copied", lambda: len(reader.read()) >= count)

    reaches(RECORDS // 10)
    mirror.program.kill9()
    filled(topic, RECORDS, RECORDS)
    mirror.program.start()
    reaches(RECORDS + RECORDS // 10)
    control("kill9", SOURCE_CONTROL)
    control("start", SOURCE_CONTROL)
    filled(topic, 2 * RECORDS, RECORDS)
    reaches(2 * RECORDS + RECORDS // 10)
    control("kill9", TARGET_CONTROL)
    filled(topic, 3 * RECORDS, RECORDS)
    control("start", TARGET_CONTROL)
    return 4 * RECORDS


PROMISES = {
    "records-configs-partitions": copied,
    "group-offsets": groups,
    "heartbeats": heartbeats,
    "kill9": killed,
    "exactly-once": exactly_once,
}
NEEDS = {"exactly-once": "transactions"}
