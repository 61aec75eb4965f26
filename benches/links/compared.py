"""The measures that are compared with MirrorMaker 2: the first copy, and the delay of new records."""

import itertools
import json
import statistics
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from scale.bulk_client import Connection
from versus.brokers import Broker
from versus.measure import calm_down, in_turn, output

from . import wire
from .bench import PARTITIONS, RECORD_BYTES, Bench, Row, client, verdict, wait_until_served
from .mirror_maker import FOR_DELAY, FOR_THROUGHPUT

POLL_SECONDS = 0.02
COPY_SECONDS = 300


def anonymous_mib(node: Broker) -> float:
    """Leaves out mapped files, which are page cache."""
    status = Path(f"/proc/{node.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def watch_copy(topic: str, records: int, target: Broker, paying: Sequence[Broker]) -> dict:
    """Measures from the last moment without a record, so that the start of a copier does not count."""

    def clocks() -> tuple[float, float]:
        return time.monotonic(), sum(it.cpu_seconds() for it in paying)

    begin, peak, copied = clocks(), 0.0, 0
    deadline = time.monotonic() + COPY_SECONDS
    with Connection(target.port) as connection:
        while copied < records and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            now = clocks()
            copied = sum(wire.ends(connection, topic, PARTITIONS))
            peak = max(peak, anonymous_mib(target))
            if copied == 0:
                begin = now
    if copied != records:
        raise SystemExit(f"the target has {copied} records instead of {records}")
    seconds, processor = (now - then for now, then in zip(clocks(), begin))
    mib = records * RECORD_BYTES / (1 << 20)
    return {"speed": mib / seconds, "processor": processor / mib * 1024, "peak": peak}


def first_copy(bench: Bench) -> Iterator[Row]:
    topic, records = bench.create("backlog"), bench.sizes.records
    output(bench.load("fill", bench.source, topic, records))

    def with_link() -> dict:
        with bench.target() as target:
            idle = anonymous_mib(target)
            # The copy can begin before the command exits.
            with client(bench.link_command(target, topic), stdout=subprocess.DEVNULL):
                figures = watch_copy(topic, records, target, [target])
            return figures | {"memory": figures["peak"] - idle}

    def with_mirror_maker() -> dict:
        worker = bench.mirror_maker
        with bench.target() as target, worker.copying(topic, target, FOR_THROUGHPUT):
            return watch_copy(topic, records, target, [target, worker])

    # Warms up MirrorMaker and the source.
    with_mirror_maker()
    rounds = in_turn(bench.sizes.rounds, {"link": with_link, "mirror": with_mirror_maker})

    def medians(key: str) -> list[float]:
        return [statistics.median(it[key] for it in rounds[name]) for name in ("link", "mirror")]

    link, mirror = medians("speed")
    yield Row(
        f"first copy of {records * RECORD_BYTES >> 20:,} MiB",
        f"{link:,.0f} MiB/s",
        f"{mirror:,.0f} MiB/s",
        f"{link / mirror:.1f}×",
        "≥ 4×",
        verdict(link >= 4 * mirror),
    )
    link, mirror = medians("processor")
    yield Row(
        "its processor time, with the target",
        f"{link:.2f} s/GiB",
        f"{mirror:.2f} s/GiB",
        f"1/{mirror / link:.1f}",
        "≤ 1/8",
        verdict(8 * link <= mirror),
    )
    memory = max(it["memory"] for it in rounds["link"])
    yield Row(
        "its memory above an idle node",
        f"{memory:.0f} MiB",
        goal="≤ 64 MiB",
        reached=verdict(memory <= 64),
    )


def delay(bench: Bench) -> Iterator[Row]:
    def measure(topic: str, consumed_at: Broker) -> dict[str, float]:
        wait_until_served(consumed_at, topic)
        calm_down()
        times = (bench.sizes.warm_up_seconds, bench.sizes.seconds)
        command = bench.load("delay", bench.source, topic, consumed_at.address, *times)
        return json.loads(output(command))

    numbers = itertools.count()

    def with_mirror_maker() -> dict[str, float]:
        topic = bench.create(f"delay-{next(numbers)}")
        with bench.target() as target, bench.mirror_maker.copying(topic, target, FOR_DELAY):
            return measure(topic, target)

    def with_link() -> dict[str, float]:
        topic = bench.create(f"delay-{next(numbers)}")
        with bench.target() as target:
            bench.link(target, topic)
            return measure(topic, target)

    # No copier can be faster than this. It also warms up the source.
    direct = measure(bench.create("delay-direct"), bench.source)
    rounds = in_turn(bench.sizes.rounds, {"link": with_link, "mirror": with_mirror_maker})
    link, mirror = (
        {key: statistics.median(it[key] for it in rounds[name]) for key in ("p50", "p99")}
        for name in ("link", "mirror")
    )
    for key in ("p50", "p99"):
        row = Row(
            f"delay at 1,000 records/s, {key} ({direct[key]:.2f} ms to a consumer of the source)",
            f"{link[key]:.2f} ms",
            f"{mirror[key]:.2f} ms",
            f"{link[key] / mirror[key]:.2f}×",
        )
        if key == "p99":
            row = row._replace(goal="≤ 0.5×", reached=verdict(2 * link[key] <= mirror[key]))
        yield row


PARTS = {"copy": first_copy, "delay": delay}
