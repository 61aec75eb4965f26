"""A temporary copy of a cluster, and the deletion of a topic while the store hangs."""

import statistics
import subprocess
import time
from collections.abc import Iterator

from links.bench import Row, verdict
from versus.brokers import Broker
from versus.measure import calm_down, output

from .bench import Bench, create, fill
from .limits import at_most
from .points import timed
from .slow_store import SlowStore

# Single deletions differ by more.
MOST_DELETION_RATIO = 1.25


def first_record(bench: Bench, store: SlowStore) -> float:
    """The seconds from the start of a copy until a command has printed a record."""
    settings = store.settings()
    source = f"--from-bucket={settings.pop('remote.log.storage.url')}"
    options = [f"--set={key}={value}" for key, value in settings.items()]
    serve = [str(bench.binary), "serve", "--temporary", source, *options]
    began = time.monotonic()
    with subprocess.Popen(
        serve, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    ) as copy:
        try:
            assert copy.stdout
            klamm, where = str(bench.binary), f"-b{copy.stdout.readline().strip()}"
            output([klamm, "consume", "t", "--from-beginning", "--max-messages=1", where])
            seconds = time.monotonic() - began
            output([klamm, "topic", "delete", "t", where])
        finally:
            copy.terminate()
    return seconds


def temporary_copy(bench: Bench) -> Iterator[Row]:
    count, changes = bench.size(1000), 0
    for mib_each in (1, 2):
        with SlowStore() as store:
            with bench.node(store.settings()) as node:
                create(node, "t", count, {"retention.ms": "-1"})
                fill(node, "t", count, mib_each)
                bench.klamm(node, "backup", "now")
            calm_down()
            store.requests.clear()
            seconds = first_record(bench, store)
            changes += store.requests["put"] + store.requests["delete"]
        what = f"{count:,} partitions with {count * mib_each:,} MiB"
        yield at_most(f"the first record from a temporary copy of {what}", seconds, 10, "s")
    yield at_most("writes and deletions of these copies in the bucket", changes, 0)


def deletion_ms(bench: Bench, node: Broker, topic: str) -> float:
    create(node, topic, 3, {})
    fill(node, topic, 3, 1)
    return 1000 * timed(lambda: bench.klamm(node, "topic", "delete", topic))


def deletion(bench: Bench) -> Iterator[Row]:
    with SlowStore() as store, bench.node(store.settings()) as hanging, bench.node({}) as plain:
        store.answers.clear()
        rounds = [
            [deletion_ms(bench, node, f"t{number}") for node in (hanging, plain)]
            for number in range(bench.size(48))
        ]
        store.answers.set()
    with_bucket, without = map(statistics.median, zip(*rounds, strict=True))
    yield Row(
        "`topic delete` while the store hangs, median",
        f"{with_bucket:.1f} ms",
        f"{without:.1f} ms without a bucket",
        f"{with_bucket / without:.2f}",
        goal=f"≤ {MOST_DELETION_RATIO}",
        reached=verdict(with_bucket <= MOST_DELETION_RATIO * without),
    )


PARTS = {"copy": temporary_copy, "delete": deletion}
