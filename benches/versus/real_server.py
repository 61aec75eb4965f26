"""Rows with a slow volume, a memory limit or much data. `tests/volumes` runs some of them with less."""

import os
import re
import signal
import struct
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event

from scale.bulk_client import Connection, batch, crc32c, produce_request

from .brokers import Broker, is_gone, wait_for
from .clusters import Cluster
from .lifecycle import evict
from .loads import running
from .measure import Run
from .results import Figures
from .volumes import MIB, Volume, container, volume
from .wire import NEW_SESSION, fetch_request, fetched, read_to, write

TOPIC = "orders"


@contextmanager
def on_volume(
    broker: Broker, kind: str = "ext4", memory_mib: int | None = None
) -> Iterator[Volume]:
    with volume(kind) as disk, container(disk, memory_mib) as broker.groups:
        broker.data = disk.path / "data"
        try:
            yield disk
        finally:
            broker.kill(signal.SIGKILL)


def create(run: Run, address: str, partitions: int, *options: str) -> None:
    shape = ["--partitions", str(partitions), *options]
    run.klamm("topic", "create", TOPIC, *shape, "--bootstrap-server", address)


def begin(run: Run, broker: Broker, partitions: int, records: bytes, times: int = 1) -> Connection:
    """Starts the broker without data, and writes to each partition of a new topic."""
    broker.format()
    broker.start()
    create(run, broker.address, partitions, "--config", "segment.index.bytes=65536")
    connection = Connection(broker.port)
    for number in range(partitions * times):
        write(connection, TOPIC, number // times, records)
    return connection


def status_mib(broker: Broker, name: str) -> float:
    return (
        int(re.findall(rf"{name}:\s*(\d+)", Path(f"/proc/{broker.pid}/status").read_text())[0])
        / 1024
    )


def write_sparse_log(folder: Path, gib: int) -> int:
    """Segments with a small batch at every 2 MiB, which have the even offsets. Returns the end offset."""
    small = batch(1, 100)
    large = batch(1, 2 * MIB - len(small) - 74)
    step = len(small) + len(large)
    for base in range(0, (gib + 1) * 1024, 1024):
        name = folder / f"{base:020}"
        pairs = 512 if base < gib * 1024 else 0
        with name.with_suffix(".log").open("wb") as file:
            file.truncate(pairs * step)
            for pair in range(pairs):
                first, second = (struct.pack(">q", base + 2 * pair + it) for it in (0, 1))
                os.pwrite(file.fileno(), first + small[8:] + second + large[8:100], pair * step)
        entries = (struct.pack(">ii", 2 * pair, pair * step) for pair in range(1, pairs))
        name.with_suffix(".index").write_bytes(b"".join(entries))
        name.with_suffix(".timeindex").write_bytes(
            large[35:43] + struct.pack(">i", 1) if pairs else b""
        )
    name.with_suffix(".snapshot").write_bytes(struct.pack(">hIi", 1, crc32c(bytes(4)), 0))
    return gib * 1024


def page_tables(run: Run, broker: Broker, gib: int = 123) -> Figures:
    """One record of each 2 MiB needs as many page tables as all records."""
    if broker.name == "klamm":
        broker.own_settings["log.scrub.bytes.per.second"] = 0
    with on_volume(broker):
        begin(run, broker, 1, batch(1, 100))
        broker.kill()
        end = write_sparse_log(broker.data / f"{TOPIC}-0", gib)
        broker.start()
        connection = Connection(broker.port)
        for offset in range(0, end, 2):
            request = fetch_request(TOPIC, {0: offset}, 200)
            wait_for(lambda: fetched(connection.exchange(request)).ends, f"offset {offset}")
        return {"page_tables_mib": status_mib(broker, "VmPTE")}


def cold_tails(run: Run, broker: Broker, kind: str = "ext4") -> Figures:
    with on_volume(broker, kind) as disk:
        records = batch(1, MIB // 8)
        connection = begin(run, broker, 100, records)
        # A consumer has been at the end of each partition.
        read_to(connection, TOPIC, 100, 1)
        for number in range(100 * 8):
            write(connection, TOPIC, number // 8, records)
        for folder in broker.data.glob(f"{TOPIC}-*"):
            evict(folder)
        before = disk.counts()
        read_to(connection, TOPIC, 100, 9)
        return {"reads": disk.counts().since(before).reads}


def recovery(run: Run, broker: Broker, kind: str = "ext4", mib: int = 250) -> Figures:
    """All records are below the saved recovery point. The journal is read once for all logs, so it is off."""
    broker.own_settings |= {
        "log.flush.offset.checkpoint.interval.ms": 1000,
        "log.flush.interval.ms": 500,
        # The batch is always the same, but timestamps usually rise.
        "log.message.timestamp.type": "LogAppendTime",
    }
    if broker.name == "klamm":
        broker.own_settings["log.journal.bytes"] = 0
    else:
        broker.own_settings |= {
            "log.flush.scheduler.interval.ms": 500,
            "log.initial.task.delay.ms": 0,
        }
    with on_volume(broker, kind) as disk:
        begin(run, broker, 1, batch(1, MIB // 2), 2 * mib)
        saved = broker.data / "recovery-point-offset-checkpoint"
        wait_for(
            lambda: saved.exists() and f" {2 * mib}\n" in saved.read_text(), "the recovery point"
        )
        broker.kill(signal.SIGKILL)
        disk.mount_again()
        before = disk.counts()
        broker.start()
        write(Connection(broker.port), TOPIC, 0, batch(1, 100))
        return {"read_mib": disk.counts().since(before).read_mib}


def longest_write(port: int, partition: int, stop: Event) -> float:
    longest = 0.0
    records = batch(1, 100)
    with Connection(port) as connection:
        while not stop.wait(0.02):
            began = time.monotonic()
            write(connection, TOPIC, partition, records)
            longest = max(longest, time.monotonic() - began)
    return longest


def frozen_disk(run: Run, broker: Broker) -> Figures:
    figures = {}
    with volume() as second, on_volume(broker):
        folders = (broker.data, second.path / "data")
        broker.own_settings["log.dirs"] = ",".join(map(str, folders))
        begin(run, broker, 2, batch(1, 100), 500)
        good, bad = (int(next(it.glob(f"{TOPIC}-?")).name[-1]) for it in folders)
        for writers in (3, 20):
            with threads() as (pool, stop):
                waits = [
                    pool.submit(longest_write, broker.port, it, stop)
                    for it in [good] + [bad] * writers
                ]
                time.sleep(1)
                with second.frozen():
                    time.sleep(7)
            figures[f"wait_{writers}"] = waits[0].result()
    return figures


@contextmanager
def threads() -> Iterator[tuple[ThreadPoolExecutor, Event]]:
    """The event is set at the end, which then waits for the threads."""
    stop = Event()
    with ThreadPoolExecutor(32) as pool:
        try:
            yield pool, stop
        finally:
            stop.set()


def small_batches(run: Run, broker: Broker) -> Figures:
    """Each request has one batch for each of 300 partitions. The first half is the warm-up."""
    records = batch(1, 1000)
    requests = [
        produce_request([(TOPIC, it) for it in range(first, 900, 3)], records) for first in range(3)
    ]
    rounds = 600
    with on_volume(broker) as disk:
        connection = begin(run, broker, 900, records)
        for _ in range(2):
            before = disk.counts()
            for request in requests * rounds:
                assert len(connection.produce(request)) == 300
            os.sync()
        return {
            "writes_per_mib": disk.counts().since(before).writes
            / (rounds * 900 * len(records) / MIB)
        }


def idle_partitions(run: Run, broker: Broker) -> Figures:
    """The consumer has a session, and its fetch waits when the record arrives."""
    if broker.name == "klamm":
        broker.own_settings["log.flush.policy"] = "background"
    records = batch(1, 100)
    ends = [1] * 1000

    def cpu_seconds(partitions: int) -> float:
        consumer = Connection(broker.port)
        changed = dict(enumerate(ends[:partitions]))
        session = fetched(
            consumer.exchange(fetch_request(TOPIC, changed, session=NEW_SESSION))
        ).session
        before = broker.cpu_seconds()
        for epoch in range(1, 5001):
            consumer.socket.sendall(fetch_request(TOPIC, changed, session=(session, epoch)))
            number = epoch % min(partitions, 10)
            write(producer, TOPIC, number, records)
            ends[number] += 1
            changed = fetched(consumer.exchange(b"")).ends
        return broker.cpu_seconds() - before

    with on_volume(broker):
        producer = begin(run, broker, 1000, records)
        *_, one, thousand = (cpu_seconds(count) for count in (1, 1000, 1, 1000))
    return {"cpu_ratio": thousand / one}


def replay(port: int, partitions: Sequence[int], stop: Event) -> None:
    with Connection(port) as connection:
        while not stop.is_set():
            offsets = dict.fromkeys(partitions, 0)
            while not stop.is_set() and (
                ends := fetched(connection.exchange(fetch_request(TOPIC, offsets))).ends
            ):
                offsets |= ends
                if len(ends) < len(offsets) / 8:
                    break


def small_nodes(
    run: Run,
    cluster: Cluster,
    kinds: Sequence[str] = ("ext4",) * 3,
    memory_mib: int = 256,
    times: int = 10,
) -> Figures:
    """Each node stores `times` its memory."""
    records = batch(1, MIB // 4)
    partitions = 24

    def fill(port: int, own: Sequence[int]) -> None:
        with Connection(port) as connection:
            for number in list(own) * (4 * times * memory_mib // partitions):
                write(connection, TOPIC, number, records)

    with ExitStack() as stack:
        for node, kind in zip(cluster.nodes, kinds):
            stack.enter_context(on_volume(node, kind, memory_mib))
        stack.enter_context(running({cluster.name: cluster}))
        create(run, cluster.address, partitions, "--replication-factor", "3")
        led = led_partitions(cluster, partitions)
        began = time.monotonic()
        with threads() as (pool, stop):
            readers = [pool.submit(replay, *it, stop) for it in [*led.items()] * 2]
            for writer in [
                pool.submit(fill, port, own[half::2])
                for port, own in led.items()
                for half in (0, 1)
            ]:
                writer.result()
        for reader in readers:
            reader.result()
        events = run.klamm("cluster", "events", "--bootstrap-server", cluster.addresses)
        return {
            "lost_nodes": events.count("was fenced") + sum(is_gone(it.pid) for it in cluster.nodes),
            "mib_per_second": times * memory_mib / (time.monotonic() - began),
        }


def led_partitions(cluster: Cluster, partitions: int) -> dict[int, list[int]]:
    """By the port of their leader."""
    request = produce_request([(TOPIC, it) for it in range(partitions)], batch(1, 100))
    led: dict[int, list[int]] = {}

    def are_found() -> bool:
        for node in cluster.nodes:
            with Connection(node.port) as connection:
                led[node.port] = [number for _, number in connection.produce(request)]
        return sum(map(len, led.values())) == partitions

    wait_for(are_found, "the leaders")
    return led
