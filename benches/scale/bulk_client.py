"""The few Kafka requests that the benchmark needs, for very many partitions at once.

Client libraries need seconds and gigabytes for 100,000 partitions, which would be measured too.
"""

import gzip
import socket
import struct
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

PRODUCE, METADATA, CREATE_TOPICS, DELETE_TOPICS = 0, 3, 19, 20
INCREMENTAL_ALTER_CONFIGS, ALTER_PARTITION_REASSIGNMENTS = 44, 45
TOPIC, BROKER = 2, 4
TIMEOUT_MS = 120_000

Partition = tuple[str, int]


class Placement(NamedTuple):
    leader: int
    in_sync: int


class Metadata(NamedTuple):
    ports: dict[int, int]
    partitions: dict[Partition, Placement]


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return struct.pack(">i", len(listed)) + b"".join(listed)


def int32(number: int) -> bytes:
    return struct.pack(">i", number)


def varint(number: int) -> bytes:
    low, high = number & 0x7F, number >> 7
    return bytes([low | 0x80]) + varint(high) if high else bytes([low])


def compact_array(items: Sequence[bytes]) -> bytes:
    return varint(len(items) + 1) + b"".join(items)


def crc32c(data: bytes) -> int:
    table = list(range(256))
    for _ in range(8):
        table = [entry >> 1 ^ 0x82F63B78 * (entry & 1) for entry in table]
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def batch(records: int, value_bytes: int, is_gzip: bool = False) -> bytes:
    """A record batch without keys and without a producer id."""
    body = b""
    for number in range(records):
        record = b"\0\0" + varint(2 * number) + b"\1" + varint(2 * value_bytes)
        record += b"x" * value_bytes + b"\0"
        body += varint(2 * len(record)) + record
    now = int(time.time() * 1000)
    body = gzip.compress(body) if is_gzip else body
    checked = struct.pack(">hiqqqhii", is_gzip, records - 1, now, now, -1, -1, -1, records) + body
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def frame(api: int, version: int, body: bytes) -> bytes:
    header = struct.pack(">hhi", api, version, 0) + string("scale")
    return int32(len(header) + len(body)) + header + body


def produce_request(partitions: Iterable[Partition], records: bytes) -> bytes:
    """Writes the same batch to each partition, with acks=all."""
    sized, by_topic = int32(len(records)) + records, defaultdict(list)
    for topic, number in partitions:
        by_topic[topic].append(int32(number) + sized)
    topics = array(string(topic) + array(parts) for topic, parts in by_topic.items())
    return frame(PRODUCE, 7, struct.pack(">hhi", -1, -1, TIMEOUT_MS // 2) + topics)


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, layout: str) -> tuple[int, ...]:
        values = struct.unpack_from(layout, self.data, self.at)
        self.at += struct.calcsize(layout)
        return values

    def count(self) -> range:
        return range(self.take(">i")[0])

    def string(self) -> str:
        length = max(self.take(">h")[0], 0)
        self.at += length
        return self.data[self.at - length : self.at].decode()

    def skip_ids(self) -> int:
        """Skips an array of node ids, and returns its length."""
        (count,) = self.take(">i")
        self.at += 4 * count
        return count


class Connection:
    """To one node on 127.0.0.1. Responses arrive in the order of the requests."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_MS / 1000)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def ask(self, api: int, version: int, body: bytes) -> Reader:
        return self.exchange(frame(api, version, body))

    def exchange(self, request: bytes) -> Reader:
        self.socket.sendall(request)
        size = self.input.read(4)
        if len(size) < 4:
            raise ConnectionResetError("the node closed the connection")
        return Reader(self.input.read(struct.unpack(">i", size)[0])[4:])

    def metadata(self, topics: Sequence[str] | None = None) -> Metadata:
        """`None`: all topics."""
        names = int32(-1) if topics is None else array(map(string, topics))
        reader = self.ask(METADATA, 4, names + b"\0")
        found = Metadata({}, {})
        reader.take(">i")
        for _ in reader.count():
            (node,), _, (port,) = reader.take(">i"), reader.string(), reader.take(">i")
            found.ports[node] = port
            reader.string()
        reader.string()
        reader.take(">i")
        for _ in reader.count():
            _, topic, _ = reader.take(">h"), reader.string(), reader.take(">b")
            for _ in reader.count():
                _, number, leader = reader.take(">hii")
                reader.skip_ids()
                found.partitions[topic, number] = Placement(leader, reader.skip_ids())
        return found

    def create(self, topics: Sequence[str], partitions: int, only_on: int | None = None) -> None:
        """With three replicas, or with one on the node `only_on`."""
        layout = struct.pack(">ihi", partitions, 3, 0)
        if only_on is not None:
            places = (int32(number) + array([int32(only_on)]) for number in range(partitions))
            layout = struct.pack(">ih", -1, -1) + array(places)
        body = array(string(topic) + layout + int32(0) for topic in topics)
        reader = self.ask(CREATE_TOPICS, 4, body + int32(TIMEOUT_MS) + b"\0")
        reader.take(">i")
        for _ in reader.count():
            topic, (error,), message = (
                reader.string(),
                reader.take(">h"),
                reader.string(),
            )
            check(error, f"create {topic}: {message}")

    def delete(self, topics: Sequence[str]) -> None:
        reader = self.ask(DELETE_TOPICS, 3, array(map(string, topics)) + int32(TIMEOUT_MS))
        reader.take(">i")
        for _ in reader.count():
            topic, (error,) = reader.string(), reader.take(">h")
            check(error, f"delete {topic}")

    def produce(self, request: bytes) -> list[Partition]:
        """Sends a `produce_request`. Returns the partitions that acknowledged it."""
        reader = self.exchange(request)
        written = []
        for _ in reader.count():
            topic = reader.string()
            results = [reader.take(">ih24x") for _ in reader.count()]
            written += [(topic, number) for number, error in results if error == 0]
        return written

    def configure(self, kind: int, name: str, values: dict[str, str]) -> None:
        changes = array(string(key) + b"\0" + string(value) for key, value in values.items())
        resources = array([bytes([kind]) + string(name) + changes])
        reader = self.ask(INCREMENTAL_ALTER_CONFIGS, 0, resources + b"\0")
        (_, _, error), message = reader.take(">iih"), reader.string()
        check(error, f"configure {name}: {message}")

    def reassign(self, topic: str, partitions: int, replicas: Sequence[int]) -> None:
        nodes = compact_array([int32(node) for node in replicas])
        moves = compact_array([int32(number) + nodes + b"\0" for number in range(partitions)])
        topics = compact_array([varint(len(topic) + 1) + topic.encode() + moves + b"\0"])
        # The header and the body of this request end with empty tagged fields.
        body = b"\0" + int32(TIMEOUT_MS) + topics + b"\0"
        _, error = self.ask(ALTER_PARTITION_REASSIGNMENTS, 0, body).take(">xih")
        check(error, f"reassign {topic}")


def check(error: int, what: str) -> None:
    if error:
        raise SystemExit(f"error {error}: cannot {what}")
