"""A common interface to the Python clients, so that each test is written once.

An adapter's `Client` has a `name`, lists the tests it `lacks` with the reasons, and creates
producers and consumers. They return `Record` and `Ack`, and raise `Refused`.
"""

from typing import NamedTuple


class Ack(NamedTuple):
    partition: int
    offset: int  # -1 when the producer asked for no ack
    timestamp: int  # ms


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp: int  # ms
    appended: bool  # the broker's clock, not the producer's
    key: bytes | None
    value: bytes | None
    headers: list


class Refused(Exception):
    """The broker rejected a request. `code` is Kafka's error code."""

    def __init__(self, code: int, message: str = ""):
        super().__init__(f"error {code}: {message}")
        self.code = code
        self.message = message


class Group(NamedTuple):
    state: str
    clients: list  # the client ids of the members
    assigned: set  # partitions, of all members
