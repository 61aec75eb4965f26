"""Records, topics, partitions and keys follow the source."""

import topics
from patience import eventually
from suite import QUICK, control, equal

from .commands import (
    SOURCE,
    SOURCE_CONTROL,
    SOURCE_DATA,
    TARGET,
    TARGET_CONTROL,
    Link,
    answer,
    contains,
    create,
    klamm,
    records,
    rejection,
    segment,
    write_batch,
)
from .writer import Writer

ROUNDS = 10 if QUICK else 100
DELETED = 100


def is_deletion_stored(topic: str, partition: int) -> bool:
    """Until then, a killed Kafka comes back with the deleted records, and the mirror lacks them."""
    starts = (SOURCE_DATA / "log-start-offset-checkpoint").read_text().splitlines()
    return f"{topic} {partition} {DELETED}" in starts or not segment(topic, partition).exists()


def both_sides_killed() -> None:
    table, plain = "killed.table", "killed.plain"
    often = {"segment_ms": "500", "min_cleanable_dirty_ratio": "0.01"}
    # Kafka deletes records only with the policy `delete`.
    create(table, 2, cleanup_policy="compact,delete", **often)
    create(plain, 3)
    topics.write(table, [(f"gone{n}", "gone", 0, n % 2) for n in range(2 * DELETED)])
    klamm("topic", "delete-records", table, "--all", at=SOURCE)
    topics.configure(table, cleanup_policy="compact")
    with Writer(table, plain) as writer:
        writer.writes(ROUNDS)
        eventually(
            "the source is compacted",
            lambda: writer.committed_records > len(records(table, SOURCE)),
        )
        with Link("killed") as link:
            link.reaches_the_end(table, plain)
            control("kill9", TARGET_CONTROL)
            writer.writes(ROUNDS)
            control("start", TARGET_CONTROL)
            link.reaches_the_end(table, plain)

            eventually(
                "the source has stored its first offsets",
                lambda: is_deletion_stored(table, 0) and is_deletion_stored(table, 1),
            )
            control("kill9", SOURCE_CONTROL)
            control("kill9", TARGET_CONTROL)
            control("start", TARGET_CONTROL)
            eventually(
                "a partition waits for the source",
                lambda: any(
                    it["problem"] and not it["is_stopped"] for it in link.partitions(plain)
                ),
            )
            control("start", SOURCE_CONTROL)
            writer.writes(ROUNDS)
            writer.stop()

            topics.settled(table)
            link.reaches_the_end(table, plain)
            link.verify(table, plain)
            equal(0, link.status()["stopped_partitions"], "stopped partitions")
    starts = [it["earliest"] for it in answer("topic", "offsets", table)]
    equal([DELETED, DELETED], starts, "first offsets of the mirror")
    for at in (SOURCE, TARGET):
        last_values = {it.key: it.value for it in records(table, at)}
        equal(writer.last_values, last_values, f"last committed values at {at}")
    copied = records(plain, TARGET)
    equal(list(range(writer.plain_records)), sorted(int(it.value) for it in copied), "numbers")
    equal(records(plain, SOURCE), copied, "records")


def topics_follow() -> None:
    first = create("follow.first", retention_bytes="123456789")
    write_batch(first, range(10))
    with Link("follow", "--exclude-topics", "follow.excluded") as link:
        link.reaches_the_end(first)
        keys = topics.config(first, TARGET)
        equal("123456789", keys["retention.bytes"], "a key of the topic")
        equal(str(1000 * 3_600_000), keys["retention.ms"], "a key of the source's brokers")
        contains(rejection("produce", first, given="record\n"), "link follow")

        create("follow.excluded")
        second = create("follow.second", 2, cleanup_policy="compact")
        topics.widen(first, 3)
        topics.configure(first, retention_bytes="987654321")
        eventually("the source has the partitions", lambda: len(topics.partitions(first)) == 3)
        topics.write(first, [("key", "value", 0, 2)])
        write_batch(second, range(10))
        link.reaches_the_end(first, second)
        eventually(
            "the changed key follows",
            lambda: topics.config(first, TARGET)["retention.bytes"] == "987654321",
        )
        equal("compact", topics.config(second, TARGET)["cleanup.policy"], "policy")
        equal([first, second], [it["name"] for it in link.status()["topics"]], "mirrors")
        for topic in (first, second):
            equal(records(topic, SOURCE), records(topic, TARGET), f"records of {topic}")


PROMISES = {"transactions-kill9": both_sides_killed, "topics-partitions-keys": topics_follow}
