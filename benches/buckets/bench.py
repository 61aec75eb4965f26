"""What the parts of the benchmark share: nodes, and clients that cost little."""

import json
import shutil
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from links.bench import running, wait_until_served
from scale.bulk_client import TOPIC, Connection, array, batch, check, produce_request, string
from versus.brokers import SERVE, Broker, Klamm, wait_for
from versus.measure import output

FETCH = 1
BATCH_RECORDS, RECORDS_PER_MIB = 16, 1024
# The defaults of Kafka's consumer.
MAX_WAIT_MS, MAX_BYTES, PARTITION_BYTES = 500, 50 << 20, 1 << 20


@dataclass
class Bench:
    binary: Path
    before: Path | None
    work: Path
    disk: Path
    ports: Iterator[int]
    is_quick: bool

    def size(self, full: int) -> int:
        return max(1, full // 16) if self.is_quick else full

    def new_node(self, settings: Mapping[str, object], *arguments: str) -> Klamm:
        port = next(self.ports)
        line = [*SERVE, *arguments]
        return Klamm(port, self.work, self.binary, line, f"klamm-{port}", settings)

    @contextmanager
    def node(self, settings: Mapping[str, object], *arguments: str) -> Iterator[Klamm]:
        with running(self.new_node(settings, *arguments)) as node:
            self.klamm(node, "topic", "list")
            if "remote.log.storage.url" in settings:
                wait_for(lambda: "uploading to" in node.log.read_text(), "the claim of the bucket")
            yield node

    @contextmanager
    def directory(self) -> Iterator[Path]:
        path = self.work / f"bucket-{next(self.ports)}"
        path.mkdir()
        try:
            yield path
        finally:
            shutil.rmtree(path)

    def klamm(self, node: Broker, *words: str) -> Any:
        where = ("--bootstrap-server", node.address, "--output", "json")
        return json.loads(output([str(self.binary), *words, *where]))


def create(node: Broker, topic: str, partitions: int, values: dict[str, str]) -> None:
    with Connection(node.port) as connection:
        connection.create([topic], partitions, only_on=1)
        wait_until_served(node, topic, partitions)
        connection.configure(TOPIC, topic, values)


def fill(node: Broker, topic: str, partitions: int, mib_each: int) -> None:
    """A request can have only one batch for each partition."""
    request = produce_request(((topic, it) for it in range(partitions)), batch(BATCH_RECORDS, 1024))
    with Connection(node.port) as connection:
        for _ in range(mib_each * RECORDS_PER_MIB // BATCH_RECORDS):
            if len(connection.produce(request)) != partitions:
                raise SystemExit(f"{node.name} has rejected records")


def read(node: Broker, topic: str, starts: Sequence[int], end: int) -> int:
    """Reads each partition from its start to `end`. Returns the bytes."""
    positions, total = dict(enumerate(starts)), 0
    limits = struct.pack(">iiiib", -1, MAX_WAIT_MS, 1, MAX_BYTES, 0)
    with Connection(node.port) as connection:
        while positions := {number: at for number, at in positions.items() if at < end}:
            asked = array(struct.pack(">iqi", *it, PARTITION_BYTES) for it in positions.items())
            reader = connection.ask(FETCH, 4, limits + array([string(topic) + asked]))
            reader.take(">ii")
            reader.string()
            for _ in reader.count():
                number, error, _, size = reader.take(">ih16xii")
                check(error, f"fetch {topic}-{number} from {node.name}")
                last = reader.at + max(size, 0)
                while reader.at + 12 <= last:
                    offset, length = reader.take(">qi")
                    reader.at += length
                    if reader.at <= last:
                        if offset != positions[number]:
                            raise SystemExit(f"{node.name} has skipped records before {offset}")
                        positions[number] += BATCH_RECORDS
                        total += length + 12
                reader.at = last
    return total


def record_bytes(folder: Path) -> int:
    """Of the segments or parts below it. A server may be deleting them."""
    total = 0
    for path in folder.rglob("*.log"):
        try:
            total += path.stat().st_size
        except FileNotFoundError:
            pass
    return total
