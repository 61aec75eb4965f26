"""Latencies of three nodes whose flushes take as long as those of real disks. Needs strace."""

import os
import random
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition

from .brokers import Klamm, wait_for
from .clusters import Cluster
from .measure import Run

FLUSHES_MS = (1, 5, 50)
# Of a load, in each round.
REPEATS = 8
# A write is fast if it takes less than this many seconds.
FAST = 0.1
WATCHED_SECONDS = 15
# A flush, the node whose disk has it, and its seconds. The first node leads.
STALLS = (
    ("a follower's flushes take 2 s", 2, 2),
    ("a follower's flush hangs", 2, 30),
    ("the leader's flush hangs", 0, 30),
)


@contextmanager
def slow_disks(nodes: Sequence[Klamm], seconds: float) -> Iterator[None]:
    """Delays the writes and syncs of the threads of the group commit."""
    calls = "pwritev,fdatasync"
    delay = [f"--trace={calls}", f"--inject={calls}:delay_enter={round(seconds * 1e6)}"]
    threads = [
        thread
        for node in nodes
        for thread in Path(f"/proc/{node.pid}/task").iterdir()
        if (thread / "comm").read_text().strip() in ("flusher-0", "flusher-0-sync")
    ]
    attach = [f"--attach={thread.name}" for thread in threads]
    with subprocess.Popen(["strace", "-qq", "-o", os.devnull, *delay, *attach]) as tracer:
        try:
            for status in (thread / "status" for thread in threads):
                wait_for(lambda it=status: "TracerPid:\t0" not in it.read_text(), "strace")
            yield
        finally:
            tracer.terminate()


class Loads:
    """Each load returns its median latency in seconds."""

    def __init__(self, run: Run, cluster: Cluster) -> None:
        self.repeats = REPEATS * run.rounds
        self.config: dict[str, Any] = {"bootstrap.servers": cluster.addresses}
        self.producer = Producer(self.config | {"linger.ms": 0, "acks": "all"})
        for name, replicas in ("spread", "1:2:3,2:3:1,3:1:2"), ("wide", ",".join(["1:2:3"] * 8)):
            where = ["--bootstrap-server", cluster.address]
            run.klamm("topic", "create", name, "--replica-assignment", replicas, *where)
        # The nodes create their journals and threads under load.
        while not all((node.data / "journal").exists() for node in cluster.nodes):
            self.to_eight_partitions(1)
        self.transactional = Producer(self.config | {"linger.ms": 0, "transactional.id": "t"})
        self.transactional.init_transactions(60)
        self.consumer = Consumer(self.config | {"group.id": "g", "enable.auto.commit": False})

    def to_eight_partitions(self, size: int) -> None:
        for partition in range(8):
            self.producer.produce("wide", b"x" * size, partition=partition)
        self.producer.flush()

    def idle(self, flush: float) -> float:
        def write() -> None:
            self.producer.produce("spread", b"x", partition=0)
            self.producer.flush()

        return self.one_by_one(write, flush)

    def steady(self, flush: float) -> float:
        """Eight writes arrive during a flush, at random times."""
        latencies: list[float] = []
        chance = random.Random(0)
        for _ in range(20 * self.repeats):
            self.producer.produce(
                "spread",
                b"x",
                partition=chance.randrange(3),
                on_delivery=lambda _, record: latencies.append(record.latency()),
            )
            time.sleep(chance.expovariate(8 / max(flush, 0.005)))
            self.producer.poll(0)
        self.producer.flush()
        return statistics.median(latencies)

    def large(self, flush: float) -> float:
        return self.one_by_one(lambda: self.to_eight_partitions(200 << 10), flush)

    def transaction(self, flush: float) -> float:
        def commit_and_read() -> None:
            self.transactional.begin_transaction()
            self.transactional.produce("spread", b"x", partition=0)
            self.transactional.commit_transaction()
            assert self.consumer.poll(30), "the record has not arrived"

        self.consumer.assign([TopicPartition("spread", 0, OFFSET_END)])
        self.consumer.poll(1)
        latency = self.one_by_one(commit_and_read, flush)
        self.consumer.unassign()
        return latency

    def one_by_one(self, work: Callable[[], None], flush: float) -> float:
        latencies = []
        for _ in range(self.repeats):
            time.sleep(3 * flush + 0.005)
            began = time.monotonic()
            work()
            latencies.append(time.monotonic() - began)
        return statistics.median(latencies)


def latencies(run: Run, cluster: Cluster) -> None:
    loads = Loads(run, cluster)
    rows = {
        "a write to an idle cluster": loads.idle,
        "a write under steady load": loads.steady,
        "200 KiB to each of 8 partitions": loads.large,
        "a transaction until it is read": loads.transaction,
    }
    print("ms without a delay, and the flushes that a delay of each flush adds:")
    print(f"{'':32}{'ms':>6}", *(f"{f'{ms} ms':>8}" for ms in FLUSHES_MS))
    for title, load in rows.items():
        plain, added = load(0), []
        for flush in (ms / 1000 for ms in FLUSHES_MS):
            with slow_disks(cluster.nodes, flush):
                added.append((load(flush) - plain) / flush)
        print(f"{title:32}{plain * 1000:6.2f}", *(f"{it:8.2f}" for it in added), flush=True)


def stalls(run: Run, cluster: Cluster) -> None:
    where = ["--bootstrap-server", cluster.addresses]
    producer = Producer({"bootstrap.servers": cluster.addresses, "linger.ms": 0})

    def write(topic: str) -> float:
        began = time.monotonic()
        producer.produce(topic, b"x")
        producer.flush()
        return time.monotonic() - began

    for number, (title, node, seconds) in enumerate(STALLS):
        topic = f"stall-{number}"
        run.klamm("topic", "create", topic, "--replica-assignment", "1:2:3", *where)
        for _ in range(REPEATS * run.rounds):
            write(topic)
            time.sleep(FAST / 2)
        with slow_disks([cluster.nodes[node]], seconds):
            began = fast_since = time.monotonic()
            longest = 0.0
            while time.monotonic() < began + WATCHED_SECONDS:
                took = write(topic)
                longest = max(longest, took)
                fast_since = fast_since if took < FAST else time.monotonic()
                time.sleep(FAST / 2)
        print(
            f"{title:32}longest pause {longest:.1f} s, fast again after {fast_since - began:.1f} s"
        )
        status = [str(run.binary), "cluster", "status", *where]
        wait_for(
            lambda it=status: subprocess.run(it, capture_output=True, check=False).returncode == 0,
            "a healthy cluster",
        )
