"""Three-node clusters with the same interface as a single broker."""

import signal

from .brokers import Kafka, Klamm, wait_for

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

    def format(self):
        for node in self.nodes:
            node.format()

    def start(self):
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait()
        wait_for(self.is_complete, f"three nodes of {self.name} to find each other")

    def is_complete(self):
        """Whether clients see all nodes."""
        # pylint: disable-next=import-outside-toplevel  (installed after the start of this program)
        from confluent_kafka import KafkaException
        from confluent_kafka.admin import AdminClient  # pylint: disable=import-outside-toplevel

        admin = AdminClient({"bootstrap.servers": self.address, "log_level": 2})
        try:
            return len(admin.list_topics(timeout=5).brokers) == NODES
        except KafkaException:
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


def klamm(port, work, binary):
    """The first node creates the cluster, the others join it."""
    serve = ["serve", "--config", "{config}"]
    join = ["--join", f"127.0.0.1:{port}"]
    return Cluster(
        [
            Klamm(port + 2 * n, work, binary, serve + (join if n else []), f"klamm-{n + 1}")
            for n in range(NODES)
        ]
    )


def clusters(port, work, lib, binary):
    """Both clusters, on twelve ports from `port`."""
    return [kafka(port, work, lib), klamm(port + 2 * NODES, work, binary)]
