"""How long producers of two real clients wait when the leader of their partition fails, and what idle nodes need."""

import json
import signal
import statistics
import subprocess
import sys
import time
from contextlib import contextmanager
from itertools import pairwise
from operator import methodcaller
from pathlib import Path

from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from .brokers import fetch_kafka, usage, wait_for
from .clusters import Cluster
from .measure import Run
from .results import Figures

HERE = Path(__file__).resolve().parent
TOPIC = "steady"
# How long acknowledgements must arrive again before a failure counts as over.
STEADY_SECONDS = 1.0
# librdkafka doubles its pause before each new connection to a broker, until it has made none for
# 10 s. Failures that are closer together measure this pause instead of the cluster.
CALM_SECONDS = 12
IDLE_SECONDS = 10


class Client:
    """A producer in its own process. Its acknowledgements go to a file."""

    def __init__(self, name, command, work):
        self.name, self.path = name, work / f"steady-{name}.txt"
        self.known, self.position = [], 0
        with open(self.path, "wb") as out:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out)

    def times(self):
        """The times of its acknowledgements, in seconds."""
        with open(self.path, "rb") as file:
            file.seek(self.position)
            # The last line may be incomplete.
            lines, end, _ = file.read().rpartition(b"\n")
        self.position += len(lines) + len(end)
        self.known += [int(line) / 1e6 for line in lines.split()]
        return self.known

    def is_steady(self, since):
        """Whether it has had acknowledgements for a while after `since`, without a longer pause."""
        times = [at for at in self.times() if at > since]
        recent = [at for at in times if at > time.time() - STEADY_SECONDS]
        return len(recent) > 100 and recent[0] < time.time() - 0.8 * STEADY_SECONDS

    def longest_pause(self, since):
        return max(later - earlier for earlier, later in pairwise(self.times()) if later > since)

    def stop(self):
        self.process.stdin.write(b"\n")
        self.process.stdin.close()
        if self.process.wait():
            raise SystemExit(f"the {self.name} producer failed")


def partition(admin):
    """The only partition of the topic, and the ports of the brokers by their ids."""
    metadata = admin.list_topics(TOPIC, timeout=60)
    found = metadata.topics[TOPIC].partitions.get(0)
    return found, {broker.id: broker.port for broker in metadata.brokers.values()}


def wait_until_in_sync(admin):
    def is_in_sync():
        found, ports = partition(admin)
        return found is not None and len(found.isrs) == 3 and found.leader in ports

    wait_for(is_in_sync, f"three in-sync replicas of {TOPIC}")


@contextmanager
def under_load(cluster, lib, *settings):
    """A new cluster with both producers, which get these `key=value` settings. Yields an admin client and them."""
    cluster.format()
    cluster.start()
    admin = AdminClient(
        {"bootstrap.servers": cluster.addresses, "log_level": 2, "reconnect.backoff.max.ms": 200}
    )
    topic = NewTopic(TOPIC, 1, 3, config={"min.insync.replicas": "2"})
    admin.create_topics([topic])[TOPIC].result(60)
    wait_until_in_sync(admin)
    java = [
        "java",
        "-cp",
        f"{lib}/*",
        str(HERE / "Steady.java"),
        cluster.addresses,
        TOPIC,
    ]
    python = [sys.executable, str(HERE / "steady.py"), cluster.addresses, TOPIC]
    work = cluster.nodes[0].work
    clients = [
        Client("java", [*java, *settings], work),
        Client("python", [*python, *settings], work),
    ]
    try:
        pauses_since(clients, time.time())
        yield admin, clients
        for client in clients:
            client.stop()
    finally:
        for client in clients:
            client.process.kill()
        cluster.kill(signal.SIGKILL)


def pauses_since(clients, since):
    """Waits until acknowledgements arrive steadily; returns each client's longest pause in milliseconds."""
    now = time.time()
    for client in clients:
        wait_for(lambda c=client: c.is_steady(now + 0.2), f"the {client.name} producer")
    return {client.name: round(client.longest_pause(since) * 1000, 1) for client in clients}


def controller(run, cluster):
    """The id of the active controller. Kafka's Metadata names a random broker instead."""
    quorum = run.klamm("cluster", "quorum", "--output", "json", "-b", cluster.address)
    return json.loads(quorum)["leader"]


def make_leader(admin, cluster, lib, leader):
    """Makes this node the preferred replica of the partition, and elects it."""
    found, _ = partition(admin)
    if found.leader == leader:
        return
    replicas = sorted(found.replicas, key=lambda replica: replica != leader)
    plan = cluster.nodes[0].work / "reassignment.json"
    moves = [{"topic": TOPIC, "partition": 0, "replicas": replicas}]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))
    tool = ["java", "-cp", f"{lib}/*", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"]
    options = ["--bootstrap-server", cluster.addresses, "--reassignment-json-file", plan]
    subprocess.run([*tool, *options, "--execute"], check=True, capture_output=True)
    admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(TOPIC, 0)]).result(60)
    wait_for(lambda: partition(admin)[0].leader == leader, f"node {leader} to lead {TOPIC}")


def fail_leaders(run, cluster, times, fail, repair, settings=()):
    """Fails the leader of the partition again and again. Every second one is the controller."""
    pauses, lib = [], fetch_kafka(HERE, run.work)
    with under_load(cluster, lib, *settings) as (admin, clients):
        for number in range(times):
            active = controller(run, cluster)
            other = next(id_ for id_ in partition(admin)[0].replicas if id_ != active)
            make_leader(admin, cluster, lib, active if number % 2 else other)
            time.sleep(CALM_SECONDS)
            found, ports = partition(admin)
            node = next(node for node in cluster.nodes if node.port == ports[found.leader])
            is_controller = controller(run, cluster) == found.leader
            since = time.time()
            fail(node)
            pauses.append(pauses_since(clients, since))
            print(f"  {cluster.name}, controller: {is_controller}, ms: {pauses[-1]}", flush=True)
            repair(node)
            wait_until_in_sync(admin)
            pauses_since(clients, since)
    return figures(pauses)


def restarts(run: Run, cluster: Cluster) -> Figures:
    pauses = []
    with under_load(cluster, fetch_kafka(HERE, run.work)) as (admin, clients):
        for node in cluster.nodes:
            since = time.time()
            node.kill()
            node.start()
            wait_until_in_sync(admin)
            pauses.append(pauses_since(clients, since))
            print(f"  {cluster.name}, ms: {pauses[-1]}", flush=True)
    return figures(pauses)


def figures(pauses):
    out = {}
    for name in pauses[0]:
        values = [pause[name] for pause in pauses]
        out[f"{name}_median_ms"] = statistics.median(values)
        out[f"{name}_slowest_ms"] = max(values)
    return out


def kills(run: Run, cluster: Cluster) -> Figures:
    # Each time takes Kafka the same session timeout.
    times = 2 if cluster.name == "kafka" else 2 * run.slow_rounds
    kill, start = methodcaller("kill", signal.SIGKILL), methodcaller("start")
    return fail_leaders(run, cluster, times, kill, start)


def silences(run: Run, cluster: Cluster) -> Figures:
    pause, resume = methodcaller("send", signal.SIGSTOP), methodcaller("send", signal.SIGCONT)
    # By default, clients wait 30 s or more for a silent broker, whatever the cluster does.
    impatient = (
        "request.timeout.ms=1000",
        "socket.timeout.ms=1000",
        "socket.connection.setup.timeout.ms=1000",
    )
    return fail_leaders(run, cluster, 2, pause, resume, impatient)


def idle(_run: Run, cluster: Cluster) -> Figures:
    """Memory and processor time of three nodes without clients, after they have settled."""
    cluster.format()
    cluster.start()
    time.sleep(IDLE_SECONDS)
    before = cluster.cpu_seconds()
    time.sleep(IDLE_SECONDS)
    cpu = cluster.cpu_seconds() - before
    memory = sum(usage(node.pid)[1] for node in cluster.nodes)
    cluster.kill(signal.SIGKILL)
    return {"rss_mib": memory, "cpu_percent": 100 * cpu / IDLE_SECONDS}
