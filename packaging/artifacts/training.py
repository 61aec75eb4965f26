"""The load whose profile guides the compiler. What does not run here is optimized for size."""

import http.client
import json
import tempfile
from pathlib import Path

from .nodes import Node, serving

BRIEFLY = "--rounds 1 --warmup 0 --seconds 2 --no-sync"
LOADS = [
    "produce",
    "produce --idempotent",
    "produce --connections 64 --depth 1",
    "produce --flush on-ack",
    "produce --records 100 --idempotent --partitions 12 --rate 5000",
    "produce --records 16 --record-size 1KiB --partitions 4 --rate 5000 --flush on-ack",
    "fetch --fill 64MiB",
    "fetch --fill 64MiB --max-bytes 4KiB --committed",
    "end-to-end --rate 5000",
    "mixed",
    "transactions",
]
SCHEMA = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}],
}
ORDERS = [{"id": number, "item": f"item {number * 7919 % 1000}"} for number in range(100_000)]
LINES = "".join(f"{order['item']}|{json.dumps(order)}\n" for order in ORDERS)


def loads(node: Node, replicas: int) -> None:
    for load in LOADS:
        node.klamm(f"bench {load} {BRIEFLY} --replication-factor {replicas}")


def applications(node: Node, options: str = "") -> None:
    """Small and compressed batches, compaction, both kinds of groups, and schemas."""
    compacted = "-c cleanup.policy=compact -c segment.bytes=1048576 -c min.cleanable.dirty.ratio=0"
    node.klamm(f"topic create latest {compacted} {options}")
    node.klamm(f"topic create orders --partitions 12 {options}")
    node.klamm(
        f"config alter --group workers --add-config share.auto.offset.reset=earliest {options}"
    )
    for codec in ("none", "lz4", "zstd", "snappy", "gzip"):
        for topic in ("latest", "orders"):
            node.klamm(f"produce {topic} -K | -z {codec} --batch-size 16KiB {options}", LINES)
    node.klamm(f"produce orders -K | --batch-size 512 --linger-ms 0 {options}", LINES)
    for group in range(3):
        node.klamm(f"consume orders --group readers-{group} --from-beginning -e {options}")
    node.klamm(f"consume orders --share-group workers --max-messages 300000 {options}")
    (node.home / "order.avsc").write_text(json.dumps(SCHEMA))
    node.klamm(
        f"produce typed -K | --value-schema order.avsc --allow-auto-topic-creation {options}", LINES
    )
    node.klamm(f"consume typed --decode --from-beginning -e {options}")


def rest_proxy(node: Node) -> None:
    """Produces, and commits offsets, which no command does often."""
    connection = http.client.HTTPConnection(node.address, timeout=60)

    def call(method: str, path: str, body: object = None) -> None:
        kind = "application/vnd.kafka.json.v2+json"
        text = None if body is None else json.dumps(body)
        connection.request(method, path, text, {"Content-Type": kind, "Accept": f"{kind}, */*"})
        response = connection.getresponse()
        answer = response.read()
        assert response.status < 300, f"{method} {path}: {answer!r}"

    call("POST", "/consumers/web", {"name": "one", "format": "json"})
    for number, order in enumerate(ORDERS[:5000]):
        call("POST", "/topics/orders", {"records": [{"value": order}] * 10})
        offsets = [{"topic": "orders", "partition": 0, "offset": number}]
        call("POST", "/consumers/web/instances/one/offsets", {"offsets": offsets})
    connection.close()


def train(binary: Path) -> None:
    """Each process adds its counts to the profile when it exits."""
    program = [str(binary)]
    cleaning = ("--set", "log.cleaner.backoff.ms=100")
    with tempfile.TemporaryDirectory(prefix="klamm-training-") as scratch:
        home = Path(scratch)
        print("training: one node", flush=True)
        with serving(program, home, "alone", *cleaning) as node:
            loads(node, replicas=1)
            applications(node)
            rest_proxy(node)
        print("training: TLS, a login and access control", flush=True)
        with serving(program, home, "secure", "--secure") as node:
            applications(node, "--profile secure")
        print("training: three nodes", flush=True)
        with (
            serving(program, home, "first") as first,
            serving(program, home, "second", "--join", first.address),
            serving(program, home, "third", "--join", first.address),
        ):
            loads(first, replicas=3)
            applications(first)
