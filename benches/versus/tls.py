"""Encrypted connections: the same client, librdkafka, writes and reads records over TLS on both brokers."""

import os
import subprocess
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from .brokers import Kafka, Klamm, usage
from .measure import summary
from .rows import TLS

TOPIC, PARTITIONS = "tls", 4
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
        settings = store | {"listeners": listener}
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


def produce(client, count):
    producer = Producer(client | {"linger.ms": 5, "queue.buffering.max.messages": 1000})
    failures = []

    def delivered(error, _message):
        if error:
            failures.append(error)

    for number in range(count):
        while True:
            try:
                producer.produce(
                    TOPIC, RECORD, partition=number % PARTITIONS, on_delivery=delivered
                )
                break
            except BufferError:
                producer.poll(0.01)
        producer.poll(0)
    if producer.flush(60) or failures:
        raise SystemExit(f"records were not delivered: {failures[:1]}")


def fetch(client, count):
    consumer = Consumer(
        client | {"group.id": "tls", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    )
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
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


def measure(broker, pem, mib):
    """One round: MiB/s, and the broker's CPU time for a GiB, for producing and for fetching."""
    broker.format()
    broker.start()
    client = {
        "bootstrap.servers": broker.address,
        "security.protocol": "ssl",
        "ssl.ca.location": str(pem),
        # Hide the disconnect messages when the broker stops.
        "log_level": 2,
    }
    # Keep a reference: the client closes when it is garbage-collected.
    admin = AdminClient(client)
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(60)
    # Warm up Kafka's JIT compiler.
    produce(client, 4 * mib)
    fetch(client, 4 * mib)
    count = (mib << 20) // len(RECORD)
    figures = {}
    for name, work in (("produce", produce), ("fetch", fetch)):
        before, begin = usage(broker.pid)[0], time.monotonic()
        work(client, count)
        cpu, seconds = usage(broker.pid)[0] - before, time.monotonic() - begin
        figures[f"{name}_mib_per_second"] = mib / seconds
        figures[f"{name}_cpu_s_per_gib"] = cpu * 1024 / mib
    broker.kill()
    return figures


def compare(generator, brokers):
    mib = 128 if generator.settings.quick else 1024
    rounds = {broker.name: [] for broker in brokers}
    for _ in range(generator.settings.slow_rounds):
        for broker in brokers:
            pem = certificate(broker.work)
            with_tls = secured(broker, pem)
            try:
                rounds[broker.name].append(measure(with_tls, pem, mib))
            finally:
                with_tls.kill()
    return {
        "title": TLS.title,
        **{name: summary(figures) for name, figures in rounds.items()},
    }
