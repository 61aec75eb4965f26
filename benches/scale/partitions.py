"""Measures three nodes with very many partitions."""

import os
import signal
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from scale.bench import (
    Bench,
    Row,
    all_vote,
    chunks,
    create,
    poll,
    processor_seconds,
    sees_all,
    start,
    timed,
    wait_until_in_sync,
    write_to_each,
)
from scale.bulk_client import BROKER, TOPIC, Connection, Partition, batch, produce_request
from versus import clusters
from versus.brokers import Broker, wait_for

MIB = 1 << 20
COPIED_PARTITIONS, THROTTLED_SECONDS, IDLE_SECONDS = 8, 20, 10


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
        poll(lambda: not any(node.data.glob("topic-*")), "the logs to be removed", 1)


def many(bench: Bench) -> Iterator[Row]:
    count = max(1000 // bench.shrink, 1) * 100
    name = f"{count:,} partitions with three replicas on 3 nodes"
    with bench.cluster() as cluster:
        nodes = cluster.nodes
        partitions: list[Partition] = []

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
            seconds = timed(lambda: restart(how))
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
            if name == "klamm":
                # A cluster that balances itself throttles all moves, and Kafka does not.
                with Connection(cluster.nodes[0].port) as connection:
                    connection.configure(BROKER, "", {"auto.balance.enable": "false"})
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
