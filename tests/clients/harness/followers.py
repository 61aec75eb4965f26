"""The cluster's side of the test `read-from-follower`: POST /followers/STEP/TOPIC.

Node 1 leads the topic. The consumer is in `rack-3`, with node 3. `kill9` kills that node, and then
writes the records 0 and 1.
"""

import signal
import subprocess

SELECTOR = "replica.selector.class"
RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


def step(cluster, name: str, topic: str) -> None:
    leader, _, near = cluster.nodes[:3]

    def klamm(line: str, given: bytes = b"") -> None:
        command = [str(leader.binary), *line.split(), "--bootstrap-server", leader.bootstrap]
        done = subprocess.run(command, input=given, capture_output=True)
        if done.returncode != 0:
            raise RuntimeError(f"klamm {line}: {done.stderr.decode()}")

    if name == "create":
        klamm(f"config alter --broker-defaults --add-config {SELECTOR}={RACK_AWARE}")
        klamm(f"topic create {topic} --replica-assignment 1:2:3")
        cluster.settle()
    elif name == "check":
        sent = [_sent_bytes(node, topic) for node in cluster.nodes[:3]]
        if sent[:2] != [0, 0] or sent[2] == 0:
            raise RuntimeError(f"only node 3 must have served records; bytes by node: {sent}")
    elif name == "kill9":
        near.stop(signal.SIGKILL)
        # A new producer of the suite might know only the address of that node.
        klamm(f"produce {topic}", b"0\n1\n")
    elif name == "end":
        klamm(f"config alter --broker-defaults --delete-config {SELECTOR}")
    else:
        raise ValueError(f"unknown step {name!r}")


def _sent_bytes(node, topic: str) -> int:
    return sum(node.metric(f'kafka_server_brokertopicmetrics_bytesout_total{{topic="{topic}"}}'))
