#!/usr/bin/env python3
"""Measures three nodes with very many partitions, and prints a Markdown table.

    benches/scale/partitions.py --binary target/dist/klamm
    benches/scale/partitions.py --binary target/debug/klamm --only failover --shrink 10

The many small logs are kept in /dev/shm, where they take 6 GiB and 2 million inodes. On a disk (--work), removing them can
take longer than everything else. The copy uses 12 GiB of a real disk (--disk).

Needs: Linux. The copy also needs Java 17 or later, and mvn to fetch Kafka. A wrong answer ends the run with status 1.
"""

import argparse
import itertools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "benches"))
sys.dont_write_bytecode = True

from scale.bulk_client import BROKER, TOPIC, Connection, Partition  # noqa: E402
from scale.bulk_client import batch, produce_request  # noqa: E402
from versus import clusters  # noqa: E402  (the path must be set first)
from versus.brokers import Broker, fetch_kafka, usage, wait_for  # noqa: E402

WORK, DISK = Path("/dev/shm"), ROOT / "target"
MIB = 1 << 20
# Kafka and klamm accept 10,000 metadata records in one request.
PARTITIONS_PER_REQUEST = 1000
COPIED_PARTITIONS, THROTTLED_SECONDS, IDLE_SECONDS = 8, 20, 10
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
                cluster = clusters.klamm(next(self.ports), Path(folder), self.binary)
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
    wait_for(lambda: condition() or bool(time.sleep(pause)), what)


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
            poll(lambda it=connection: bool(it.metadata(topics[-1:]).partitions), "new logs", 0.05)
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


def creation(bench: Bench) -> Iterator[Row]:
    few, many = 3000 // bench.shrink, 30_000 // bench.shrink

    def cost(count: int, per_topic: int) -> float:
        with bench.cluster() as cluster:
            before = processor_seconds(cluster.nodes)
            create(cluster, count, per_topic)
            return processor_seconds(cluster.nodes) - before

    for shape, per_topic in [("topics of one", 1), (f"topics of {few:,}", few)]:
        small, large = cost(few, per_topic), cost(many, per_topic)
        measure = f"creating partitions with three replicas in {shape}, processor time"
        result = f"{large / small:.1f} ({large:.1f} s ÷ {small:.2f} s)"
        yield Row(f"{measure}, {many:,} ÷ {few:,}", result, "≤ 13")


def failover(bench: Bench) -> Iterator[Row]:
    with bench.cluster() as cluster:
        partitions = create(cluster, 30_000 // bench.shrink, 100)
        write_to_each(cluster.nodes, partitions)
        wait_for(lambda: all_vote(bench.quorum(cluster)), "three voters")
        without = timed(lambda: write_to_each(cluster.nodes, partitions))
        with Connection(cluster.nodes[0].port) as connection:
            port = connection.metadata([]).ports[bench.quorum(cluster)["leader"]]
        others = [node for node in cluster.nodes if node.port != port]
        next(node for node in cluster.nodes if node.port == port).send(signal.SIGKILL)
        seconds = timed(lambda: write_to_each(others, partitions))
    measure = f"the controller is killed, 3 nodes, {len(partitions):,} partitions"
    result = f"{seconds:.1f} s (the writes alone: {without:.1f} s)"
    yield Row(f"{measure}: until each has taken a write", result, "≤ 3 s")


def most_mib(nodes: Iterable[Broker], field: str) -> float:
    """The largest value of a field in /proc/PID/status."""
    texts = [Path(f"/proc/{node.pid}/status").read_text(encoding="utf-8") for node in nodes]
    return max(int(text.split(f"{field}:")[1].split()[0]) for text in texts) / 1024


def memory(nodes: Sequence[Broker]) -> str:
    """Resident memory also contains the mapped pages of logs, which belong to the page cache."""
    resident, own = most_mib(nodes, "VmRSS"), most_mib(nodes, "RssAnon")
    return f"{resident:.0f} MiB ({own:.0f} without mapped files)"


def idle(nodes: Sequence[Broker], seconds: float) -> float:
    """The share of a core that the busiest node uses."""
    before = [processor_seconds([node]) for node in nodes]
    time.sleep(seconds)
    return max(processor_seconds([node]) - then for node, then in zip(nodes, before)) / seconds


def scrape(node: Broker) -> int:
    with closing(HTTPConnection("127.0.0.1", node.port + 1, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        response = connection.getresponse()
        if response.status != 200:
            raise SystemExit(f"/metrics returned status {response.status}")
        return len(response.read())


def delete(cluster: clusters.Cluster, partitions: Sequence[Partition]) -> None:
    """Returns when the files of all logs are removed."""
    with Connection(cluster.nodes[0].port) as connection:
        for names in chunks(sorted({topic for topic, _ in partitions}), 100):
            connection.delete(names)
    for node in cluster.nodes:
        poll(lambda it=node: not any(it.data.glob("topic-*")), "the logs to be removed", 1)


def many(bench: Bench) -> Iterator[Row]:
    count = max(1000 // bench.shrink, 1) * 100
    name = f"{count:,} partitions with three replicas on 3 nodes"
    with bench.cluster() as cluster:
        nodes, partitions = cluster.nodes, []

        def restart(how: signal.Signals) -> None:
            nodes[-1].kill(how)
            start(nodes[-1:])
            wait_for(lambda: sees_all(nodes[-1]), "the node to serve clients")
            wait_until_in_sync(nodes[-1], len(partitions))

        seconds = timed(lambda: partitions.extend(create(cluster, count, 100)))
        yield Row(f"{name}: create", f"{seconds:.1f} s", "works")
        seconds = timed(lambda: write_to_each(nodes, partitions))
        yield Row("the same: the first write to each", f"{seconds:.1f} s", "works")
        share = idle(nodes, IDLE_SECONDS)
        yield Row("the same: memory of a node afterwards", memory(nodes), "≤ 400 MiB")
        yield Row("the same: processor time of an idle node", f"{share:.1%} of a core", "little")
        yield Row("the same: /metrics", f"{scrape(nodes[0]) / 1024:,.0f} KiB", "works")
        for what, how in [("restart", signal.SIGTERM), ("kill -9 and restart", signal.SIGKILL)]:
            seconds = timed(lambda it=how: restart(it))
            yield Row(f"the same: {what} a node, until it is in sync", f"{seconds:.1f} s", "works")
            write_to_each(nodes, partitions)
        idle(nodes, IDLE_SECONDS)
        yield Row("the same: memory of a node after the restarts", memory(nodes), "≤ 400 MiB")
        yield Row("the same: peak memory of a node", f"{most_mib(nodes, 'VmHWM'):.0f} MiB", "")
        seconds = timed(lambda: delete(cluster, partitions))
        yield Row("the same: delete, until the files are gone", f"{seconds:.1f} s", "works")


class Copied(NamedTuple):
    mib_per_second: float
    processor_seconds: float


def copy_topic(cluster: clusters.Cluster, topic: str, size: int, rate: int | None = None) -> Copied:
    """Fills a topic on one node, and gives it a second replica. `rate` is in bytes per second."""
    records = batch(128, 1000)
    rounds = max(size // (len(records) * COPIED_PARTITIONS), 1)
    partitions = [(topic, number) for number in range(COPIED_PARTITIONS)]
    with Connection(cluster.nodes[0].port) as connection:
        ids = {port: node for node, port in connection.metadata([]).ports.items()}
        pair = [ids[node.port] for node in cluster.nodes[:2]]

        def has_replicas(count: int) -> bool:
            placements = connection.metadata([topic]).partitions.values()
            return sum(it.in_sync == count for it in placements) == COPIED_PARTITIONS

        connection.create([topic], COPIED_PARTITIONS, only_on=pair[0])
        write_to_each(cluster.nodes, partitions)
        request = produce_request(partitions, records)
        for _ in range(rounds):
            if len(connection.produce(request)) < COPIED_PARTITIONS:
                raise SystemExit(f"{cluster.name} rejected a write to {topic}")
        if rate:
            throttle(connection, topic, pair, rate)
        os.sync()
        before, begin = processor_seconds(cluster.nodes[:2]), time.monotonic()
        connection.reassign(topic, COPIED_PARTITIONS, pair)
        wait_for(lambda: has_replicas(2), f"{cluster.name} to copy {topic}")
        seconds, used = time.monotonic() - begin, processor_seconds(cluster.nodes[:2]) - before
    return Copied(rounds * len(records) * COPIED_PARTITIONS / MIB / seconds, used)


def throttle(connection: Connection, topic: str, nodes: Sequence[int], rate: int) -> None:
    sides = ["leader", "follower"]
    rates = {f"{side}.replication.throttled.rate": str(rate) for side in sides}
    replicas = {f"{side}.replication.throttled.replicas": "*" for side in sides}
    connection.configure(TOPIC, topic, replicas)
    for node in nodes:
        with Connection(connection.metadata([]).ports[node]) as own:
            own.configure(BROKER, str(node), rates)


def copy(bench: Bench) -> Iterator[Row]:
    size, copied = 5 * 1024 * MIB // bench.shrink, {}
    for name in ("kafka", "klamm"):
        with bench.cluster(name, on_disk=True) as cluster:
            # A JVM is slow at the start.
            copy_topic(cluster, "warm-up", size // 10)
            copied[name] = copy_topic(cluster, "copied", size)
    (kafka_speed, kafka_time), (speed, used) = copied["kafka"], copied["klamm"]
    measure = f"a new replica copies {size / MIB:,.0f} MiB"
    result = f"{speed / kafka_speed:.2f}× ({speed:,.0f} against {kafka_speed:,.0f} MiB/s)"
    yield Row(f"{measure}: speed against Kafka", result, "≥ 1.5×")
    result = f"{used / kafka_time:.2f} ({used:.1f} against {kafka_time:.1f} s)"
    yield Row("the same: processor time of both nodes against Kafka", result, "≤ 0.5")
    rate = max(size // 5, 200 * MIB) // THROTTLED_SECONDS
    with bench.cluster(on_disk=True) as cluster:
        speed = copy_topic(cluster, "throttled", rate * THROTTLED_SECONDS, rate).mib_per_second
    result = f"{speed:.1f} MiB/s ({speed * MIB / rate - 1:+.0%})"
    yield Row(f"a copy that is throttled to {rate / MIB:.1f} MiB/s", result, "within 10 %")


PARTS = {part.__name__: part for part in (creation, failover, many, copy)}


def rows(
    binary: Path,
    only: Iterable[str] = PARTS,
    shrink: int = 1,
    work: Path = WORK,
    disk: Path = DISK,
    port: int = 27100,
    kafka_lib: Path | None = None,
) -> Iterator[Row]:
    """Measures the parts named in `only`, with all sizes divided by `shrink`. Uses 60 ports."""
    # The port of a killed server can stay in use for a moment, so none is used twice.
    ports = itertools.count(port, 2 * clusters.NODES)
    bench = Bench(binary, work, disk, ports, shrink, kafka_lib)
    for name in only:
        yield from PARTS[name](bench)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--binary", type=os.path.abspath, required=True, metavar="KLAMM")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--shrink", type=int, default=1, metavar="N", help="divide all sizes by N")
    parser.add_argument("--work", type=Path, default=WORK, help="keep the many logs here")
    parser.add_argument("--disk", type=Path, default=DISK, help="keep the copied logs here")
    parser.add_argument("--port", type=int, default=27100, help="the first of 60 ports")
    parser.add_argument("--kafka-lib", type=Path, help="use these jars instead of fetching Kafka")
    # The servers have their own sessions, so only an exception stops them.
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    options = parser.parse_args()
    print("| measure | result | goal |\n|---|---|---|")
    for row in rows(**vars(options)):
        print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
