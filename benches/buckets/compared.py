"""The measures that are ratios: against Kafka, and against a node without uploads."""

import itertools
import statistics
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from links.bench import CACHE, ROOT, Row, running, verdict
from scale.bulk_client import TOPIC, Connection
from versus.brokers import Broker, Kafka, fetch_jars, fetch_kafka, wait_for
from versus.measure import Run, calm_down, in_turn
from versus.results import Figures, Rounds

from .bench import RECORDS_PER_MIB, Bench, create, fill, read, record_bytes
from .slow_store import SlowStore

PARTITIONS, SEGMENTS = 4, 8
KAFKA = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
    "rlmm.config.remote.log.metadata.topic.min.isr": 1,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    "remote.log.manager.task.interval.ms": 1000,
    "log.retention.check.interval.ms": 1000,
    "log.initial.task.delay.ms": 1000,
}


class TieredKafka(Kafka):
    def java(self, *arguments: str) -> list[str]:
        plugin = fetch_jars("Kafka's plugin", Path(__file__).with_name("pom.xml"), CACHE / "tiered")
        line = super().java(*arguments)
        line[line.index("-cp") + 1] += f":{plugin}/*"
        return line


def medians(rounds: Rounds, key: str) -> list[float]:
    return [statistics.median(it[key] for it in column) for column in rounds.values()]


def upload_and_read(bench: Bench, node: Broker, bucket: Path, topic: str) -> Figures:
    """The records are there before the uploads begin, so that the producer's cost does not count."""
    segment_mib = bench.size(64)
    create(node, topic, PARTITIONS, {"segment.bytes": str(segment_mib << 20)})
    fill(node, topic, PARTITIONS, SEGMENTS * segment_mib)
    calm_down()
    before, processor = record_bytes(bucket), node.cpu_seconds()
    with Connection(node.port) as connection:
        connection.configure(TOPIC, topic, {"remote.storage.enable": "true"})
        closed = PARTITIONS * (SEGMENTS - 1) * segment_mib << 20

        def is_uploaded() -> bool:
            time.sleep(0.1)
            return record_bytes(bucket) - before >= closed

        wait_for(is_uploaded, f"the uploads of {node.name}")
        uploading = (node.cpu_seconds() - processor) / (record_bytes(bucket) - before) * 2**30
        connection.configure(TOPIC, topic, {"local.retention.ms": "1000"})
        logs = [node.data / f"{topic}-{it}" for it in range(PARTITIONS)]
        wait_for(lambda: max(map(record_bytes, logs)) <= segment_mib << 20, "the local retention")
        calm_down()
        began, processor = time.monotonic(), node.cpu_seconds()
        end = (SEGMENTS - 1) * segment_mib * RECORDS_PER_MIB
        mib = read(node, topic, [0] * PARTITIONS, end) / 2**20
        figures = {
            "uploading": uploading,
            "speed": mib / (time.monotonic() - began),
            "reading": (node.cpu_seconds() - processor) / mib * 1024,
        }
        connection.delete([topic])
    if not isinstance(node, TieredKafka):
        # The newest restore point still has the topic.
        bench.klamm(node, "backup", "purge", "--yes")
    wait_for(lambda: record_bytes(bucket) < 1 << 20, f"{node.name} to delete its uploads")
    return figures


def against_kafka(bench: Bench) -> Iterator[Row]:
    lib, names = fetch_kafka(ROOT / "benches" / "versus", CACHE), itertools.count()
    with bench.directory() as ours, bench.directory() as theirs:
        settings = {
            "remote.log.storage.url": f"file://{ours}",
            "log.remote.storage.enable": False,
            "log.retention.check.interval.ms": 1000,
            "remote.log.delete.delay.ms": 0,
        }
        keys = KAFKA | {"rsm.config.dir": theirs}
        kafka = TieredKafka(next(bench.ports), bench.work, lib, settings=keys)
        with bench.node(settings) as klamm, running(kafka):
            bench.klamm(kafka, "topic", "list")
            columns = {
                "klamm": lambda: upload_and_read(bench, klamm, ours, f"t{next(names)}"),
                "kafka": lambda: upload_and_read(bench, kafka, theirs, f"t{next(names)}"),
            }
            # Warms up the JVM.
            in_turn(1, columns)
            rounds = in_turn(bench.size(3), columns)
    for measure, key, unit, goal, is_reached in (
        ("reading uploaded records", "speed", "MiB/s", "≥ 2", lambda it: it >= 2),
        ("its processor time", "reading", "s/GiB", "≤ 1/3", lambda it: it <= 1 / 3),
        ("processor time of uploads", "uploading", "s/GiB", "≤ 1", lambda it: it <= 1),
    ):
        own, other = medians(rounds, key)
        shown = (f"{it:,.{0 if it > 99 else 2}f} {unit}" for it in (own, other))
        row = (*shown, f"{own / other:.2f}", goal, verdict(is_reached(own / other)))
        yield Row(f"{measure}, against Kafka", *row)


def produce(bench: Bench, settings: Mapping[str, object], load: str, seconds: int) -> Figures:
    run = Run(bench.binary, bench.work, 1, 1, bench.size(seconds), 1)
    with bench.node(settings) as node:
        return run.bench(f"produce --partitions 4 {load}", node.address)


def during_uploads(bench: Bench) -> Iterator[Row]:
    yield latency(bench, bench, "in memory")
    # In memory, the reservation of space for segments takes milliseconds, and hides smaller delays.
    with tempfile.TemporaryDirectory(dir=bench.disk, prefix="tiered-") as folder:
        yield latency(bench, replace(bench, work=Path(folder)), "on a disk")


def latency(bench: Bench, of_logs: Bench, where: str) -> Row:
    load = "--records 16 --record-size 1KiB --rate 3200"

    def with_uploads() -> Figures:
        with bench.directory() as bucket:
            settings = {"remote.log.storage.url": f"file://{bucket}"}
            return produce(of_logs, settings | {"remote.copy.interval.ms": 5000}, load, 15)

    columns = {"with": with_uploads, "without": lambda: produce(of_logs, {}, load, 15)}
    own, other = medians(in_turn(bench.size(5), columns), "p99_us")
    return Row(
        f"p99 of producers at 50 MiB/s with logs {where}, against no uploads",
        f"{own / 1000:.2f} ms",
        f"{other / 1000:.2f} ms",
        f"{own / other:.2f}",
        "≤ 1.25",
        verdict(own <= 1.25 * other),
    )


def hanging_store(bench: Bench) -> Iterator[Row]:
    run = Run(bench.binary, bench.work, 1, 1, bench.size(5), 1)

    def with_store() -> Figures:
        with SlowStore() as store:
            with bench.node(store.settings() | {"remote.copy.interval.ms": 1000}) as node:
                store.answers.clear()
                return run.bench("produce --partitions 4", node.address)

    columns = {"hangs": with_store, "without": lambda: produce(bench, {}, "", 5)}
    own, other = medians(in_turn(bench.size(11), columns), "requests_per_second")
    yield Row(
        "small requests while the store hangs, against no store",
        f"{own:,.0f}/s",
        f"{other:,.0f}/s",
        f"{own / other:.2f}",
        "≥ 0.95",
        verdict(own >= 0.95 * other),
    )


PARTS = {"kafka": against_kafka, "producers": during_uploads, "hanging": hanging_store}
