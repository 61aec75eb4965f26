"""Requests that are too frequent or too many for a command. A process for each would be measured too."""

import struct

from scale.bulk_client import Connection, array, int32, string

LIST_OFFSETS, OFFSET_COMMIT, FIND_COORDINATOR = 2, 8, 10
LATEST = -1


def ends(connection: Connection, topic: str, partitions: int) -> list[int]:
    """The high watermarks of those partitions that exist."""
    asked = array(struct.pack(">iq", number, LATEST) for number in range(partitions))
    reader = connection.ask(LIST_OFFSETS, 1, int32(-1) + array([string(topic) + asked]))
    reader.count()
    reader.string()
    found = [reader.take(">ihqq") for _ in reader.count()]
    return [offset for _, error, _, offset in found if error == 0]


def commit(connection: Connection, group: str, topic: str, partitions: int, offset: int) -> bool:
    """Commits without a member. Returns false while the coordinator is not ready."""
    # The first of these requests creates the topic of the offsets.
    connection.ask(FIND_COORDINATOR, 0, string(group))
    offsets = array(struct.pack(">iq", number, offset) + string("") for number in range(partitions))
    member = int32(-1) + string("") + struct.pack(">q", -1)
    body = string(group) + member + array([string(topic) + offsets])
    reader = connection.ask(OFFSET_COMMIT, 2, body)
    reader.count()
    reader.string()
    return all(reader.take(">ih")[1] == 0 for _ in reader.count())
