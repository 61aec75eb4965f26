"""Single requests, for rows that must know exactly what a server is asked."""

import struct
from collections.abc import Mapping
from typing import NamedTuple

from scale.bulk_client import Connection, Reader, array, frame, int32, produce_request, string

from .brokers import wait_for

FETCH = 1
NO_SESSION, NEW_SESSION = (0, -1), (0, 0)


class Fetched(NamedTuple):
    session: int
    # The offset after the last complete batch of each partition that has one.
    ends: dict[int, int]


def fetch_request(
    topic: str,
    offsets: Mapping[int, int],
    size: int = 1 << 20,
    session: tuple[int, int] = NO_SESSION,
) -> bytes:
    places = array(struct.pack(">iqqi", *place, -1, size) for place in offsets.items())
    head = struct.pack(">iiiibii", -1, 500, 1, 50 << 20, 0, *session)
    return frame(FETCH, 7, head + array([string(topic) + places] if offsets else []) + int32(0))


def fetched(reader: Reader) -> Fetched:
    _, error, session = reader.take(">ihi")
    assert error == 0, f"a fetch failed with error {error}"
    ends = {}
    for _ in reader.count():
        reader.string()
        for _ in reader.count():
            number, size = reader.take(">i30xi")
            at, end = reader.at, reader.at + max(size, 0)
            while at + 27 <= end:
                base, length, delta = struct.unpack_from(">qi11xi", reader.data, at)
                at += 12 + length
                if at <= end:
                    ends[number] = base + delta + 1
            reader.at = end
    return Fetched(session, ends)


def write(connection: Connection, topic: str, partition: int, records: bytes) -> None:
    """Retries until the partition is ready."""
    request = produce_request([(topic, partition)], records)
    wait_for(lambda: connection.produce(request), f"a write to {topic}-{partition}")


def read_to(connection: Connection, topic: str, partitions: int, end: int) -> None:
    """Reads all partitions from their beginnings."""
    offsets = dict.fromkeys(range(partitions), 0)

    def is_read() -> bool:
        while left := {number: at for number, at in offsets.items() if at < end}:
            ends = fetched(connection.exchange(fetch_request(topic, left))).ends
            if not ends:
                return False
            offsets.update(ends)
        return True

    wait_for(is_read, f"the records of {topic}")
