"""Cluster test: kafka-reassign-partitions sets, changes and removes a throttle."""

import json

from nodes import replicas
from suite import equal, eventually, unique
from tool import consume, file, has, produce, run


def throttled_move():
    topic = unique("throttled")
    run("topics", "--create", "--topic", topic, "--replica-assignment", "1")
    for first in (0, 100, 200):  # several batches
        produce(topic, range(first, first + 100))
    target = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [2]}]}
    plan = ("--reassignment-json-file", file("plan", json.dumps(target)))
    has(run("reassign-partitions", "--execute", *plan, "--throttle", "1"), "limit was set to 1 B/s")
    has(run("reassign-partitions", "--verify", *plan), "is still in progress")
    has(
        run("configs", "--describe", "--topic", topic),
        "leader.replication.throttled.replicas=0:1 ",
        "follower.replication.throttled.replicas=0:2 ",
    )
    run("reassign-partitions", "--execute", "--additional", *plan, "--throttle", "10000000")
    eventually("the move has ended", lambda: replicas(topic)[0][1] == ["2"])
    has(run("reassign-partitions", "--verify", *plan), "is completed", "^Clearing topic-level")
    left = run("configs", "--describe", "--topic", topic) + run(
        "configs", "--describe", "--entity-type", "brokers"
    )
    assert "throttled." not in left, left
    equal({str(i) for i in range(300)}, set(consume(topic, 300)), "records")


PROMISES = {"nodes-throttle": throttled_move}
NEEDS = dict.fromkeys(PROMISES, "several nodes")
