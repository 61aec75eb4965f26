"""The table "Problems" of docs/links.md: what a mirror does when the source loses or deletes records."""

import os

import topics
from patience import eventually
from suite import control, equal

from .commands import (
    SOURCE,
    SOURCE_CONTROL,
    TARGET,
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


def delete_before(topic: str, offset: int) -> None:
    klamm("topic", "delete-records", topic, "--offset", offset, at=SOURCE)


def starts_at(topic: str, offset: int) -> None:
    eventually(
        f"the mirror of {topic} starts at {offset}",
        lambda: answer("topic", "offsets", topic)[0]["earliest"] == offset,
    )


def deleted_records() -> None:
    # Each batch has ten records.
    starts = {"skipped.at-a-batch": 20, "skipped.inside-a-batch": 25, "skipped.everything": 30}
    for topic in starts:
        write_batch(create(topic), range(10))
        delete_before(topic, 3)
    with Link("skipped") as link:
        link.reaches_the_end(*starts)
        for topic in starts:
            starts_at(topic, 3)
        link.pause()
        for topic, start in starts.items():
            write_batch(topic, range(10, 20))
            write_batch(topic, range(20, 30))
            delete_before(topic, start)
        link.resume()
        for topic, start in starts.items():
            starts_at(topic, start)
            write_batch(topic, range(30, 40))
            link.reaches_the_end(topic)
            copied = records(topic, TARGET)
            equal(list(range(start, 40)), [it.offset for it in copied], f"offsets of {topic}")
            equal(records(topic, SOURCE), copied, f"records of {topic}")
            event = f"deleted the offsets 10 to {start // 10 * 10 - 1} before they were copied"
            eventually(event, lambda: event in klamm("cluster", "events", "--topic", topic))
        link.verify(*starts)


def deleted_topics() -> None:
    deleted, again = create("gone.deleted"), create("gone.created-again")
    for topic in (deleted, again):
        write_batch(topic, range(10))
    before = {topic: records(topic, SOURCE) for topic in (deleted, again)}
    with Link("gone") as link:
        link.reaches_the_end(deleted, again)
        for done in topics.admin(SOURCE).delete_topics([deleted, again]).values():
            done.result()
        eventually("the topic is deleted", lambda: again not in topics.names(SOURCE))
        write_batch(create(again), range(20), "new")
        link.stops(deleted, "the source no longer has this partition")
        link.stops(again, "deleted and created again")
        equal(before, {topic: records(topic, TARGET) for topic in before}, "kept records")
        contains(rejection("link", "promote", link.name), "partitions are stopped")

        # The two ways out that the manual names.
        klamm("link", "promote", link.name, "--force", "--topics", deleted)
        topics.write(deleted, [("key", "value", 0)], TARGET)
        equal({0: 11}, topics.offsets(deleted, TARGET), "the end of the promoted topic")
        klamm("link", "recopy", link.name, "--topics", again)
        link.reaches_the_end(again)
        equal(records(again, SOURCE), records(again, TARGET), "records of the second copy")


def lost_records() -> None:
    """The source comes back without its last batch. A paused link sees it only when another batch has its offsets."""
    shorter, rewritten, intact = map(create, ("lost.shorter", "rewritten.log", "lost.intact"))
    sizes = {}
    for topic in (shorter, rewritten, intact):
        write_batch(topic, range(10))
        sizes[topic] = segment(topic).stat().st_size
        write_batch(topic, range(10, 20))
    before = {topic: records(topic, SOURCE) for topic in (shorter, rewritten)}
    with Link("lost") as running, Link("rewritten") as paused:
        running.reaches_the_end(shorter, intact)
        paused.reaches_the_end(rewritten)
        paused.pause()
        control("stop", SOURCE_CONTROL)
        for topic in before:
            os.truncate(segment(topic), sizes[topic])
            # Kafka recovers a segment that has no index.
            segment(topic).with_suffix(".index").unlink()
        control("start", SOURCE_CONTROL)
        equal({0: 10}, topics.offsets(rewritten, SOURCE), "the end of the source")
        write_batch(rewritten, range(10, 20), "other")
        write_batch(rewritten, range(20, 30), "other")
        write_batch(intact, range(20, 30))
        paused.resume()
        running.stops(shorter, "the source ends at offset 10 and the mirror at 20")
        paused.stops(rewritten, "the source has another batch at offset 10")
        running.reaches_the_end(intact)
        running.verify(intact)
        for link, topic in ((running, shorter), (paused, rewritten)):
            equal(before[topic], records(topic, TARGET), f"kept records of {topic}")
            contains(rejection("link", "verify", link.name), f"Partition {topic}-0")


def damaged_batch() -> None:
    topic = create("damaged.log")
    write_batch(topic, range(10))
    intact = records(topic, SOURCE)
    write_batch(topic, range(10, 20), "damaged")
    with segment(topic).open("r+b") as file:
        file.seek(file.read().index(b"damaged"))
        file.write(b"D")
    with Link("damaged") as link:
        link.stops(topic, "unusable data at offset 10")
        equal(intact, records(topic, TARGET), "copied records")


def missed_tombstones() -> None:
    """Both topics are compacted during a pause, but only one loses its tombstone."""
    often = {"cleanup_policy": "compact", "segment_ms": "100", "min_cleanable_dirty_ratio": "0.01"}
    short = create("compacted.short", delete_retention_ms="1000", **often)
    long = create("compacted.long", **often)
    for topic in (short, long):
        write_batch(topic, range(10))
    before = records(short, SOURCE)

    def values_of_deleted_key(topic: str) -> list[str | None]:
        # Kafka compacts only after new records, and never the last segment.
        write_batch(topic, range(1, 2))
        return [it.value for it in records(topic, SOURCE) if it.key == "0"]

    with Link("compacted") as link:
        link.reaches_the_end(short, long)
        link.pause()
        for topic in (short, long):
            topics.write(topic, [("0", None, 0)])
        eventually("the tombstone is removed", lambda: values_of_deleted_key(short) == [])
        eventually("only the tombstone is left", lambda: values_of_deleted_key(long) == [None])
        link.resume()
        link.stops(short, "delete.retention.ms")
        equal(before, records(short, TARGET), "kept records")
        link.reaches_the_end(long)
        link.verify(long)


PROMISES = {
    "deleted-records": deleted_records,
    "deleted-topics": deleted_topics,
    "damaged-batch": damaged_batch,
    "missed-tombstones": missed_tombstones,
    "lost-records": lost_records,
}
