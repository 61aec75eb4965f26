"""Cluster tests: reassignment, leader election and the quorum, also with a node down."""

import json
import re

from suite import NODES, control, equal, eventually
from tool import consume, file, has, made, produce, run


def replicas(topic):
    """The leader, replicas and in-sync replicas of each partition."""
    rows = re.findall(
        r"Leader: (\S+)\tReplicas: (\S+)\tIsr: (\S*)", run("topics", "--describe", "--topic", topic)
    )
    return [(leader, order.split(","), set(isr.split(","))) for leader, order, isr in rows]


def reassign(topic, target):
    """Moves each partition to its replicas in `target`, and waits until it is done."""
    partitions = [
        {"topic": topic, "partition": number, "replicas": [int(node) for node in nodes]}
        for number, nodes in enumerate(target)
    ]
    plan = file("plan", json.dumps({"version": 1, "partitions": partitions}))
    has(
        run("reassign-partitions", "--execute", "--reassignment-json-file", plan),
        "^Successfully started partition reassignments? for ",
    )
    eventually(
        "the reassignment is complete",
        lambda: (
            run("reassign-partitions", "--verify", "--reassignment-json-file", plan).count(
                "is completed"
            )
            == len(target)
        ),
    )


def move():
    """Reassigns partitions to one replica, to another node, and back. The records must survive."""
    topic = made("move", 3)
    produce(topic, range(300))
    before = [order for _, order, _ in replicas(topic)]
    for target in ([order[:1] for order in before], [order[-1:] for order in before], before):
        reassign(topic, target)
        equal(target, [order for _, order, _ in replicas(topic)], "replicas")
        equal({str(i) for i in range(300)}, set(consume(topic, 300)), "records")


def elect():
    """Leadership moves off a killed node. A preferred leader election moves it back."""
    topic = made("elect-back", 3)
    preferred = [order[0] for _, order, _ in replicas(topic)]
    control("kill9")
    eventually(
        "other leaders",
        lambda: all(leader in isr and len(isr) == NODES - 1 for leader, _, isr in replicas(topic)),
    )
    has(run("topics", "--describe", "--under-replicated-partitions"), f"Topic: {topic}\t")
    equal("", run("topics", "--describe", "--unavailable-partitions"), "unavailable partitions")
    produce(topic, range(30))
    control("start")
    eventually("all are in sync", lambda: all(len(isr) == NODES for _, _, isr in replicas(topic)))
    run("leader-election", "--election-type", "preferred", "--all-topic-partitions")
    eventually("old leaders", lambda: preferred == [leader for leader, _, _ in replicas(topic)])
    equal({str(i) for i in range(30)}, set(consume(topic, 30)), "records")


def quorum():
    """The quorum has one leader, and elects a new one when the leader is killed."""

    def described():
        rows = run("metadata-quorum", "describe", "--replication").splitlines()
        return {row.split()[0]: row.split()[-1] for row in rows if re.match(r"\d+\s", row)}

    before = described()
    equal(["Follower"] * (NODES - 1) + ["Leader"], sorted(before.values()), "roles of the voters")
    for _ in range(NODES):  # kill each node in turn, so that the leader is among them
        control("kill9")
        has(run("metadata-quorum", "describe", "--status"), r"^LeaderId:\s+\d+$")
        made("meanwhile")
        control("start")
    eventually("the same members", lambda: sorted(before) == sorted(described()))


PROMISES = {"nodes-reassign": move, "nodes-elect-leaders": elect, "nodes-quorum": quorum}
NEEDS = dict.fromkeys(PROMISES, "several nodes")
