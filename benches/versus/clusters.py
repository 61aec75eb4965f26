"""Three-node clusters with the same interface as a single broker."""

import signal
import socket
import struct
from pathlib import Path

from .brokers import SERVE, Broker, Floor, Kafka, Klamm, wait_for

NODES = 3


class Cluster:
    """Three nodes of one kind. `address` is that of the first one; clients find the others by it."""

    def __init__(self, nodes):
        self.nodes = nodes

    @property
    def name(self):
        return self.nodes[0].name

    @property
    def address(self):
        return self.nodes[0].address

    @property
    def addresses(self):
        return ",".join(node.address for node in self.nodes)

    def node_with_id(self, node_id: int) -> Broker:
        """klamm assigns the ids in the order in which the nodes join."""
        line = f"node.id={node_id}"
        return next(
            it for it in self.nodes if line in (it.data / "meta.properties").read_text().split()
        )

    def format(self):
        for node in self.nodes:
            node.format()

    def start(self):
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait()
        wait_for(self.is_complete, f"three nodes of {self.name} to find each other")

    def cpu_seconds(self) -> float:
        return sum(node.cpu_seconds() for node in self.nodes)

    def is_complete(self):
        """Whether clients see all nodes."""
        # Metadata v4 without a client id, for no topics.
        request = struct.pack(">hhihi?", 3, 4, 0, -1, 0, False)
        try:
            with socket.create_connection(("127.0.0.1", self.nodes[0].port), 5) as connection:
                connection.sendall(struct.pack(">i", len(request)) + request)
                # Length, correlation id, throttle time and the number of brokers.
                return struct.unpack(">4i", connection.makefile("rb").read(16))[3] == NODES
        except OSError, struct.error:
            return False

    def kill(self, how=signal.SIGTERM):
        # All at once: a node of Kafka waits for the others when it stops.
        for node in self.nodes:
            node.send(how)
        for node in self.nodes:
            node.kill(how)


def kafka(port, work, lib):
    """Each node is broker and controller in one process, like the single one."""
    ports = {number: port + 2 * (number - 1) for number in range(1, NODES + 1)}
    shared = {
        "controller.quorum.voters": ",".join(
            f"{number}@127.0.0.1:{port + 1}" for number, port in ports.items()
        ),
        "offsets.topic.replication.factor": 3,
        "transaction.state.log.replication.factor": 3,
        "transaction.state.log.min.isr": 2,
    }
    return Cluster(
        [
            Kafka(port, work, lib, f"kafka-{number}", shared | {"node.id": number})
            for number, port in ports.items()
        ]
    )


def klamm(port, work, binary, settings=None, join_port=None):
    """The first node creates the cluster, the others join it."""
    join = ["--join", f"127.0.0.1:{join_port or port}"]

    def node(n: int) -> Klamm:
        arguments = SERVE + (join if n else [])
        return Klamm(port + 2 * n, work, binary, arguments, f"klamm-{port + 2 * n}", settings)

    return Cluster([node(n) for n in range(NODES)])


def floor(port: int, work: Path, binary: Path) -> Cluster:
    ports = [port + 2 * n for n in range(NODES)]
    others = {own: [str(other) for other in ports if other != own] for own in ports}
    return Cluster([Floor(own, work, binary, *others[own]) for own in ports])
