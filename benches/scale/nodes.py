"""Measures a cluster of many nodes, all on this machine."""

import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median

from scale.bench import Bench, Row, poll, timed, write_to_each
from scale.bulk_client import Connection
from versus.brokers import Broker, usage

NODES, RACKS, PARTITIONS_PER_NODE = 120, 3, 3
OVERLOAD_SECONDS, BUSY_PROGRAMS_PER_CORE, IDLE_SECONDS = 120, 100, 10


class Node(Broker):
    """Has the default settings, but a rack."""

    def __init__(self, binary: Path, port: int, work: Path, number: int, seed: int) -> None:
        super().__init__("klamm", port, work, f"node-{number}")
        self.binary, self.seed, self.rack = binary, seed, f"rack-{number % RACKS}"

    def command(self) -> list[str]:
        join = [] if self.port == self.seed else ["--join", f"127.0.0.1:{self.seed}"]
        own = ["--listen", self.address, "--data", str(self.data)]
        return [str(self.binary), "serve", *own, *join, "--set", f"broker.rack={self.rack}"]

    def processor_seconds(self) -> float:
        """From the clock of the process, because /proc rounds to 10 ms."""
        return time.clock_gettime(~self.pid << 3 | 2)

    def serves(self) -> bool:
        with suppress(OSError), Connection(self.port) as connection:
            return self.port in connection.metadata([]).ports.values()
        return False


@contextmanager
def joined(bench: Bench, count: int) -> Iterator[list[Node]]:
    """Starts one node, and then all others at once."""
    with tempfile.TemporaryDirectory(dir=bench.work, prefix="scale-") as folder:
        ports = [next(bench.ports) for _ in range(count)]
        nodes = [Node(bench.binary, at, Path(folder), n, ports[0]) for n, at in enumerate(ports)]
        try:
            start(nodes[:1])
            start(nodes[1:])
            yield nodes
        finally:
            kill(nodes)


def start(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        poll(node.serves, f"the node on port {node.port}; its log is {node.log}", 0.05)


def kill(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.send(signal.SIGKILL)
    for node in nodes:
        node.kill(signal.SIGKILL)


def is_whole(nodes: Sequence[Node], topic: str) -> bool:
    with suppress(OSError), Connection(nodes[-1].port) as connection:
        found = connection.metadata([topic])
        in_sync = all(it.in_sync == 3 for it in found.partitions.values())
        return len(found.ports) == len(nodes) and bool(found.partitions) and in_sync
    return False


def logged(nodes: Sequence[Node], words: str) -> int:
    return sum(node.log.read_text(errors="replace").count(words) for node in nodes)


def controller(bench: Bench, nodes: Sequence[Node]) -> Node:
    quorum = json.loads(bench.klamm(nodes[-1], "cluster", "quorum", "--output", "json"))
    with Connection(nodes[-1].port) as connection:
        port = connection.metadata([]).ports[quorum["leader"]]
    return next(node for node in nodes if node.port == port)


def overload(seconds: int) -> None:
    """Each program has a session, like each node, so the kernel gives them equal shares."""
    command = ["timeout", str(seconds), "sh", "-c", "while :; do :; done"]
    count = BUSY_PROGRAMS_PER_CORE * len(os.sched_getaffinity(0))
    for program in [subprocess.Popen(command, start_new_session=True) for _ in range(count)]:
        program.wait()


def joins(bench: Bench) -> Iterator[Row]:
    def cost(count: int) -> float:
        with joined(bench, count) as nodes:
            return sum(node.processor_seconds() for node in nodes)

    few, many = 10, max(100 // bench.shrink, 10)
    small, large = (median(cost(count) for _ in range(3)) for count in (few, many))
    result = f"{large / small:.1f} ({large:.2f} s ÷ {small:.2f} s)"
    yield Row(f"processor time for all starts and joins, {many} nodes ÷ {few}", result, "≤ 20")


def failures(bench: Bench) -> Iterator[Row]:
    count, begin = max(NODES // bench.shrink, 6), time.monotonic()
    with joined(bench, count) as nodes:
        yield Row(f"{count} nodes join at once", f"{time.monotonic() - begin:.1f} s", "works")
        partitions = [("orders", number) for number in range(count * PARTITIONS_PER_NODE)]
        with Connection(nodes[0].port) as connection:
            connection.create(["orders"], len(partitions))

        def heal(restarted: Sequence[Node]) -> None:
            start(restarted)
            poll(lambda: is_whole(nodes, "orders"), "all replicas to be in sync")
            write_to_each(nodes, partitions)

        def lose(what: str, lost: Sequence[Node]) -> Row:
            for node in lost:
                node.send(signal.SIGKILL)
            took = timed(lambda: write_to_each([it for it in nodes if it not in lost], partitions))
            kill(lost)
            heal(lost)
            measure = f"{what} is killed: until all {len(partitions)} partitions take writes"
            return Row(measure, f"{took:.2f} s", "≤ 2 s")

        heal([])
        yield idle(bench, nodes)
        yield lose("the controller", [controller(bench, nodes)])
        rack = [node for node in nodes if node.rack == controller(bench, nodes).rack]
        yield lose(f"its rack, with {len(rack)} nodes,", rack)
        yield rebalance(bench, nodes)
        # Each killed node is fenced once. The first controller is elected, too.
        fencings = logged(nodes, "fencing a broker") - 1 - len(rack)
        elections = logged(nodes, "this node is the active controller") - 3
        yield Row("fencings · elections without cause", f"{fencings} · {elections}", "0 · 0")
        # `timeout 0` would never end.
        seconds = max(OVERLOAD_SECONDS // bench.shrink, 1)
        overload(seconds)
        measure = f"after {seconds} s of overload: until all replicas are in sync and take writes"
        yield Row(measure, f"{timed(lambda: heal([])):.1f} s", "≤ 15 s")


def idle(bench: Bench, nodes: Sequence[Node]) -> Row:
    before = [node.processor_seconds() for node in nodes]
    time.sleep(IDLE_SECONDS)
    shares = {
        node: 100 * (node.processor_seconds() - at) / IDLE_SECONDS
        for node, at in zip(nodes, before)
    }
    memory = median(usage(node.pid)[1] for node in nodes)
    result = f"{shares[controller(bench, nodes)]:.1f} % · {median(shares.values()):.2f} % · {memory:.0f} MiB"
    return Row("idle: share of a core of the controller · of a node · its memory", result, "")


def rebalance(bench: Bench, nodes: Sequence[Node]) -> Row:
    count = len(nodes) * PARTITIONS_PER_NODE
    with Connection(nodes[0].port) as connection:
        connection.create(["crowded"], count, only_on=1)
        write_to_each(nodes, [("crowded", number) for number in range(count)])
        took = timed(lambda: bench.klamm(nodes[0], "cluster", "rebalance"))
        leaders = [it.leader for it in connection.metadata().partitions.values()]
    most = max(map(leaders.count, set(leaders)))
    result = f"{took:.1f} s; a node leads at most {most} of {len(leaders)}"
    return Row(f"`klamm cluster rebalance` spreads {count} partitions of one node", result, "works")


PARTS = {"joins": joins, "nodes": failures}
