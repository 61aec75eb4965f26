"""Helpers that create topics, write records and wait for reads."""

import time

from adapters import Refused
from suite import NODES, PATIENCE, eventually, settle, unique

TOPIC_ALREADY_EXISTS = 36


def made(client, stem: str, partitions: int = 1, **options) -> str:
    """Creates a topic and waits until the metadata lists it."""
    topic = unique(stem)
    try:
        client.create_topic(topic, partitions, replicas=NODES, **options)
    except Refused as error:
        # If a node is killed before it answers, the client's retry finds the topic.
        if error.code != TOPIC_ALREADY_EXISTS:
            raise
    settle()
    eventually(
        "the topic is listed",
        lambda: topic in client.topics() and client.partitions(topic) == partitions,
    )
    return topic


def take(consumer, count: int) -> list:
    """Polls until at least `count` records have arrived."""
    records, deadline = [], time.monotonic() + PATIENCE
    while len(records) < count:
        assert time.monotonic() < deadline, f"only {len(records)} of {count} records arrived"
        records += consumer.poll()
    return records


def read_all(client, topic: str, partitions: int = 1, **options) -> list:
    """Reads a topic up to its current end offsets, in order within each partition.

    The last offset of each partition must hold a record that the consumer returns. A transaction
    marker there causes a timeout.
    """
    consumer = client.consumer(**options)
    try:
        consumer.assign(topic, range(partitions))
        ends = [consumer.ends(topic, partition)[1] for partition in range(partitions)]
        begins = [consumer.ends(topic, partition)[0] for partition in range(partitions)]
        reached, records, deadline = begins, [], time.monotonic() + PATIENCE
        while any(at < end for at, end in zip(reached, ends, strict=True)):
            assert time.monotonic() < deadline, f"the ends {ends} were not reached, only {reached}"
            for record in consumer.poll():
                records.append(record)
                reached[record.partition] = record.offset + 1
        return records
    finally:
        consumer.close()


def values(records) -> list:
    return [record.value for record in records]


def numbers(start: int, end: int) -> list:
    return [str(number).encode() for number in range(start, end)]


def send_numbers(client, topic: str, start: int, end: int, partition: int = 0) -> None:
    """Sends b"start" … to one partition, and waits for the acks."""
    producer = client.producer(linger_ms=5)
    answers = [producer.send(topic, partition, value) for value in numbers(start, end)]
    producer.flush()
    for answer in answers:
        answer.result(30)
    producer.close()
