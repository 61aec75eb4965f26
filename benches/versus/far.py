"""Clusters whose nodes reach each other through a relay that delays all bytes. Clients reach them directly."""

import signal
from pathlib import Path
from typing import Any

from . import clusters
from .brokers import Broker
from .clusters import NODES, Cluster
from .loads import go_program
from .rows import ROUND_TRIP_MS

# From the first port of a cluster: the listeners for nodes, and the relay in front of them.
OF_NODES, OF_RELAY = 6, 10
RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


class Relay(Broker):
    def __init__(self, port: int, work: Path) -> None:
        super().__init__("relay", port + OF_RELAY, work, f"relay-{port}")
        self.pairs = [f"{port + OF_RELAY + n}:{port + OF_NODES + n}" for n in range(NODES)]

    def command(self) -> list[str]:
        return [str(go_program(self.work)), "relay", f"{ROUND_TRIP_MS / 2}ms", *self.pairs]


class FarCluster(Cluster):
    def __init__(self, near: Cluster, work: Path) -> None:
        super().__init__(near.nodes)
        port = near.nodes[0].port
        self.relay = Relay(port, work)
        for n, node in enumerate(self.nodes):
            node.own_settings = node.own_settings | far_settings(node, port, n)

    def start(self) -> None:
        self.relay.start()
        super().start()

    def kill(self, how: signal.Signals = signal.SIGTERM) -> None:
        super().kill(how)
        self.relay.kill(how)


def far_settings(node: Broker, port: int, n: int) -> dict[str, Any]:
    """The controllers of Kafka stay near each other. No load waits for them."""
    clients = f"PLAINTEXT://{node.address}"
    listeners = f"{clients},NODES://127.0.0.1:{port + OF_NODES + n}"
    if node.name == "kafka":
        listeners += f",CONTROLLER://127.0.0.1:{node.port + 1}"
    return {
        "node.id": n + 1,
        "broker.rack": str(n + 1),
        "replica.selector.class": RACK_AWARE,
        "listeners": listeners,
        "advertised.listeners": f"{clients},NODES://127.0.0.1:{port + OF_RELAY + n}",
        "inter.broker.listener.name": "NODES",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }


def kafka(port: int, work: Path, lib: Path) -> Cluster:
    return FarCluster(clusters.kafka(port, work, lib), work)


def klamm(port: int, work: Path, binary: Path, settings: dict[str, str] | None = None) -> Cluster:
    return FarCluster(clusters.klamm(port, work, binary, settings, port + OF_RELAY), work)
