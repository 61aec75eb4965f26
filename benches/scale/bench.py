"""What the parts of the benchmark share: clusters, writes and waiting."""

import itertools
import json
import signal
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from scale.bulk_client import Connection, Partition, batch, produce_request
from versus import clusters
from versus.brokers import Broker, fetch_kafka, usage, wait_for

ROOT = Path(__file__).resolve().parents[2]
# Kafka and klamm accept 10,000 metadata records in one request.
PARTITIONS_PER_REQUEST = 1000
SMALL_BATCH = batch(1, 100)


class Row(NamedTuple):
    measure: str
    result: str
    goal: str


@dataclass
class Bench:
    binary: Path
    work: Path
    disk: Path
    ports: Iterator[int]
    shrink: int
    kafka_lib: Path | None

    @contextmanager
    def cluster(self, name: str = "klamm", on_disk: bool = False) -> Iterator[clusters.Cluster]:
        home = self.disk if on_disk else self.work
        home.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=home, prefix="scale-") as folder:
            if name == "kafka":
                cache = ROOT / "target" / "versus-kafka"
                lib = self.kafka_lib or fetch_kafka(ROOT / "benches" / "versus", cache)
                cluster = clusters.kafka(next(self.ports), Path(folder), lib)
            else:
                like_kafka = {"log.flush.policy": "background", "log.trash.retention.ms": "0"}
                cluster = clusters.klamm(next(self.ports), Path(folder), self.binary, like_kafka)
                for node in cluster.nodes:
                    node.own_settings["http.listener"] = f"127.0.0.1:{node.port + 1}"
            try:
                cluster.format()
                start(cluster.nodes)
                wait_for(lambda: sees_all(cluster.nodes[0]), "three nodes to find each other")
                yield cluster
            finally:
                cluster.kill(signal.SIGKILL)

    def klamm(self, node: Broker, *words: str) -> str:
        command = [str(self.binary), *words, "-b", node.address]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def quorum(self, cluster: clusters.Cluster) -> dict:
        return json.loads(self.klamm(cluster.nodes[0], "cluster", "quorum", "--output", "json"))


def start(nodes: Sequence[Broker]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait()


def sees_all(node: Broker) -> bool:
    with suppress(OSError), Connection(node.port) as connection:
        return len(connection.metadata([]).ports) == clusters.NODES
    return False


def all_vote(quorum: dict) -> bool:
    return sum(node["role"] != "observer" for node in quorum["replicas"]) == clusters.NODES


def processor_seconds(nodes: Iterable[Broker]) -> float:
    return sum(usage(node.pid)[0] for node in nodes)


def timed(work: Callable[[], object]) -> float:
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


def poll(condition: Callable[[], bool], what: str, pause: float = 0.25) -> None:
    """Like `wait_for`, for conditions whose check takes time from the nodes."""

    def check() -> bool:
        if condition():
            return True
        time.sleep(pause)
        return False

    wait_for(check, what)


def chunks(items: Sequence, size: int) -> list[Sequence]:
    return [items[at : at + size] for at in range(0, len(items), size)]


def create(cluster: clusters.Cluster, count: int, per_topic: int) -> list[Partition]:
    """Creates about `count` partitions, and waits until every node has created its logs."""
    per_topic = min(per_topic, count)
    topics = [f"topic-{number}" for number in range(count // per_topic)]
    with Connection(cluster.nodes[0].port) as connection:
        for names in chunks(topics, min(max(PARTITIONS_PER_REQUEST // per_topic, 1), 100)):
            connection.create(names, per_topic)
    for node in cluster.nodes:
        with Connection(node.port) as connection:
            poll(lambda: bool(connection.metadata(topics[-1:]).partitions), "new logs", 0.05)
    return list(itertools.product(topics, range(per_topic)))


def write_to_each(nodes: Sequence[Broker], partitions: Iterable[Partition]) -> None:
    """Returns when every partition has acknowledged a record. Uses only the running `nodes`."""
    left, running = set(partitions), {node.port for node in nodes}

    def write(port: int, part: Sequence[Partition]) -> list[Partition]:
        with suppress(OSError), Connection(port) as connection:
            return connection.produce(produce_request(part, SMALL_BATCH))
        return []

    def attempt() -> bool:
        by_port = defaultdict(list)
        with suppress(OSError), Connection(nodes[0].port) as connection:
            found = connection.metadata(sorted({topic for topic, _ in left}))
            for partition, placement in found.partitions.items():
                if partition in left and (port := found.ports.get(placement.leader)) in running:
                    by_port[port].append(partition)
        parts = [[(p, it) for it in chunks(by_port[p], PARTITIONS_PER_REQUEST)] for p in by_port]
        in_turns = filter(None, itertools.chain(*itertools.zip_longest(*parts)))
        with ThreadPoolExecutor(2 * len(nodes)) as pool:
            for written in pool.map(lambda part: write(*part), in_turns):
                left.difference_update(written)
        return not left

    wait_for(attempt, "all partitions to take writes")


def wait_until_in_sync(node: Broker, count: int) -> None:
    def is_in_sync() -> bool:
        with suppress(OSError), Connection(node.port) as connection:
            placements = connection.metadata().partitions.values()
            return sum(it.in_sync == clusters.NODES for it in placements) >= count
        return False

    poll(is_in_sync, "all replicas to be in sync", 0.5)
