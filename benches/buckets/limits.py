"""The measures that have a fixed goal."""

import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from links.bench import Row, running, verdict, wait_until_served
from links.compared import anonymous_mib
from scale.bulk_client import BROKER, Connection, batch, produce_request
from versus.brokers import Broker, wait_for
from versus.measure import calm_down, output

from .bench import BATCH_RECORDS, RECORDS_PER_MIB, Bench, create, fill, read, record_bytes
from .slow_store import SlowStore

QUICK_RETENTION: dict[str, object] = {"log.retention.check.interval.ms": 500}
CACHE_MIB, READERS = 256, 100


def at_most(measure: str, value: float, limit: float, unit: str = "") -> Row:
    shown = f"{value:,.{0 if value >= 20 else 1}f} {unit}".strip()
    return Row(measure, shown, goal=f"≤ {limit} {unit}".strip(), reached=verdict(value <= limit))


def fill_bucket(node: Broker, mib: int) -> None:
    """Creates the topic t, whose records are only in the bucket."""
    create(node, "t", 1, {"local.retention.ms": "1"})
    fill(node, "t", 1, mib)
    with Connection(node.port) as connection:
        connection.configure(BROKER, "", {"remote.copy.interval.ms": "1000"})
    wait_for(lambda: record_bytes(node.data / "t-0") == 0, "the local retention")


def slow_store(bench: Bench) -> Iterator[Row]:
    mib = bench.size(2048)
    with SlowStore() as store, bench.node(store.settings() | QUICK_RETENTION) as node:
        fill_bucket(node, mib)
        puts = store.requests["put"]
        calm_down()
        middle, began = mib // 2 * RECORDS_PER_MIB, time.monotonic()
        read(node, "t", [middle], middle + 1)
        first = time.monotonic() - began
        store.requests.clear()
        began = time.monotonic()
        read_mib = read(node, "t", [0], mib * RECORDS_PER_MIB) / 2**20
        speed = read_mib / (time.monotonic() - began)
        yield at_most("a store with 50 ms per request: the first record", first * 1000, 250, "ms")
        goal = {"goal": "≥ 200 MiB/s", "reached": verdict(speed >= 200)}
        yield Row("reading one partition from it", f"{speed:,.0f} MiB/s", **goal)
        yield at_most("GETs per GiB", store.requests["get"] / read_mib * 1024, 150)
        yield at_most("PUTs per GiB", puts / read_mib * 1024, 80)


def new_replica(bench: Bench) -> Iterator[Row]:
    mib = bench.size(5120)
    with bench.directory() as bucket:
        settings = {"remote.log.storage.url": f"file://{bucket}", "log.local.retention.ms": 3600000}
        with bench.node(settings) as first, bench.node(settings, "--join", first.address):
            create(first, "t", 1, {"segment.bytes": str(bench.size(1024) << 20)})
            fill(first, "t", 1, mib)
            wait_for(lambda: record_bytes(bucket) >= 0.99 * mib * 2**20, "the uploads")
            calm_down()
            with Connection(first.port) as connection:
                began = time.monotonic()
                connection.reassign("t", 1, [1, 2])
                wait_for(
                    lambda: connection.metadata(["t"]).partitions["t", 0].in_sync == 2,
                    "the new replica",
                )
            seconds = time.monotonic() - began
    yield at_most(f"a new replica of {mib:,} MiB is in sync", seconds, 5, "s")


def restore(bench: Bench) -> Iterator[Row]:
    count = bench.size(1000)
    with SlowStore() as store:
        settings = store.settings()
        with bench.node(settings) as node, Connection(node.port) as connection:
            create(node, "t", count, {"retention.ms": "-1"})
            partitions = (("t", it) for it in range(count))
            connection.produce(produce_request(partitions, batch(BATCH_RECORDS, 1024)))
            bench.klamm(node, "backup", "now")
        node = bench.new_node(settings)
        node.format()
        source = ("--from-bucket", "s3://bucket/klamm", "--config", str(node.config))
        began = time.monotonic()
        output([str(bench.binary), "backup", "restore", *source, "--data", str(node.data)])
        try:
            node.start()
            wait_until_served(node, "t", count)
            read(node, "t", [0] * count, BATCH_RECORDS)
            seconds = time.monotonic() - began
        finally:
            node.kill(signal.SIGKILL)
    yield at_most(
        f"{count:,} partitions are restored from the slow store, and read", seconds, 30, "s"
    )


def readers(bench: Bench) -> Iterator[Row]:
    mib_each = bench.size(32)
    with bench.directory() as bucket:
        with bench.node({"remote.log.storage.url": f"file://{bucket}"} | QUICK_RETENTION) as node:
            fill_bucket(node, READERS * mib_each)
            node.kill()
            node.start()
            wait_until_served(node, "t", 1)
            idle, peak, records = anonymous_mib(node), 0.0, mib_each * RECORDS_PER_MIB
            with ThreadPoolExecutor(READERS) as pool:
                starts = range(0, READERS * records, records)
                reads = [pool.submit(read, node, "t", [it], it + records) for it in starts]
                while not all(it.done() for it in reads):
                    peak = max(peak, anonymous_mib(node))
                    time.sleep(0.01)
            for it in reads:
                it.result()
    yield at_most(
        f"memory for {READERS} readers of different offsets", peak - idle, CACHE_MIB, "MiB"
    )


def without_the_key(bench: Bench) -> Iterator[Row]:
    if not bench.before:
        return
    found = []
    for binary in (bench.binary, bench.before):
        node = bench.new_node({})
        node.binary = binary
        with running(node):
            # Threads that were needed for the start end after ten seconds.
            time.sleep(bench.size(16))
            found.append((len(os.listdir(f"/proc/{node.pid}/task")), anonymous_mib(node)))
    (threads, memory), (earlier_threads, earlier_memory) = found
    yield at_most("without the key: further threads", threads - earlier_threads, 0)
    yield at_most("without the key: further memory", memory - earlier_memory, 2, "MiB")


PARTS = {
    "slow": slow_store,
    "replica": new_replica,
    "restore": restore,
    "readers": readers,
    "idle": without_the_key,
}
