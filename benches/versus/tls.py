"""Encrypted connections: the same client, librdkafka, writes and reads records over TLS on both brokers."""

import os
import subprocess
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from .brokers import Broker, Kafka, Klamm
from .measure import Run, in_turn
from .results import Figures, Rounds

PARTITIONS, MIB = 4, 1024
WARM_UPS = 3
RECORD = os.urandom(64 << 10)


def certificate(work):
    """Writes a PEM file with a key and a self-signed certificate for 127.0.0.1."""
    path = work / "tls.pem"
    name = ["-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost"]
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30", *name]
    both = subprocess.run(
        [*new, "-keyout", "-", "-out", "-"],
        check=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    path.write_bytes(both.stdout)
    return path


def secured(broker, pem):
    """The same broker with a TLS listener instead of a plain one."""
    listener = f"SSL://127.0.0.1:{broker.port}"
    store = {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(pem)}
    if broker.name == "klamm":
        settings = broker.own_settings | store | {"listeners": listener}
        return Klamm(
            broker.port, broker.work, broker.binary, broker.arguments, "klamm-tls", settings
        )
    settings = store | {
        "listeners": f"{listener},CONTROLLER://127.0.0.1:{broker.port + 1}",
        "advertised.listeners": listener,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,SSL:SSL",
        "security.inter.broker.protocol": "SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(pem),
    }
    return Kafka(broker.port, broker.work, broker.lib, "kafka-tls", settings)


def produce(client, topic, count):
    producer = Producer(client | {"linger.ms": 5, "queue.buffering.max.messages": 1000})
    failures = []

    def delivered(error, _message):
        if error:
            failures.append(error)

    for number in range(count):
        while True:
            try:
                producer.produce(
                    topic, RECORD, partition=number % PARTITIONS, on_delivery=delivered
                )
                break
            except BufferError:
                producer.poll(0.01)
        producer.poll(0)
    if producer.flush(60) or failures:
        raise SystemExit(f"records were not delivered: {failures[:1]}")


def fetch(client, topic, count):
    consumer = Consumer(
        client | {"group.id": "tls", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    )
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    deadline = time.monotonic() + 60
    while count > 0:
        messages = consumer.consume(min(count, 100), timeout=1)
        for message in messages:
            if message.error():
                raise SystemExit(f"a fetch failed: {message.error()}")
        count -= len(messages)
        if time.monotonic() > deadline:
            raise SystemExit(f"{count} records did not arrive")
    consumer.close()


def once(broker: Broker, pem: Path) -> Figures:
    """MiB/s, and the broker's processor time for a GiB, for producing and for fetching."""
    client = {
        "bootstrap.servers": broker.address,
        "security.protocol": "ssl",
        "ssl.ca.location": str(pem),
        "log_level": 2,
    }
    # Keep a reference: the client closes when it is garbage-collected.
    admin, topic = AdminClient(client), f"tls-{time.time_ns()}"
    admin.create_topics([NewTopic(topic, PARTITIONS, 1)])[topic].result(60)
    figures = {}
    for name, work in (("produce", produce), ("fetch", fetch)):
        before, begin = broker.cpu_seconds(), time.monotonic()
        work(client, topic, (MIB << 20) // len(RECORD))
        cpu, seconds = broker.cpu_seconds() - before, time.monotonic() - begin
        figures[f"{name}_mib_per_second"] = MIB / seconds
        figures[f"{name}_cpu_s_per_gib"] = cpu * 1024 / MIB
    admin.delete_topics([topic])[topic].result(60)
    return figures


def compare(run: Run, plain: Sequence[Broker]) -> Rounds:
    pem = certificate(run.work)
    brokers = [secured(broker, pem) for broker in plain]
    try:
        for broker in brokers:
            broker.format()
            broker.start()
        columns = {broker.name: partial(once, broker, pem) for broker in brokers}
        for _ in range(WARM_UPS if "kafka" in columns else 0):
            columns["kafka"]()
        return in_turn(run.slow_rounds, columns)
    finally:
        for broker in brokers:
            broker.kill()
