"""Mistakes that developers make with librdkafka and KafkaJS, each with the finding that it must cause."""

import json
import os
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, TopicPartition
from scene import PATIENCE, wait_for

SITUATIONS = []
situation = SITUATIONS.append

MEMBER = """
import json, sys, confluent_kafka
consumer = confluent_kafka.Consumer(json.loads(sys.argv[1]))
consumer.subscribe([sys.argv[2]])
while True: consumer.poll(1)
"""
KAFKAJS_MEMBER = """
const [broker, groupId, topic] = process.argv.slice(1)
const consumer = new (require('kafkajs').Kafka)({ brokers: [broker], logLevel: 0 }).consumer({ groupId, maxWaitTimeInMs: 500 })
consumer.connect().then(() => consumer.subscribe({ topic })).then(() => consumer.run({ eachMessage() {} }))
"""


def transactional(scene, **more):
    producer = scene.producer(transactional_id=scene.name, **more)
    producer.init_transactions(PATIENCE)
    producer.begin_transaction()
    return producer


def login(scene, password):
    return {
        "bootstrap_servers": scene.cluster.sasl,
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": "PLAIN",
        "sasl_username": "alice",
        "sasl_password": password,
    }


@situation
def hanging_consumer(scene):
    """Beside it, healthy groups rest before an aborted transaction for just as long."""
    scene.klamm("topic create @")
    producer = transactional(scene)
    scene.send(producer, 3)
    producer.commit_transaction(PATIENCE)
    producer.begin_transaction()
    scene.send(producer, 5)
    producer.abort_transaction(PATIENCE)
    for protocol in "classic", "consumer":
        read = scene.member(
            group_id=f"healthy-{protocol}",
            client_id="healthy",
            group_protocol=protocol,
            auto_commit_interval_ms=100,
        )
        wait_for("the committed records", lambda: len(read) == 3)
    read = scene.member(pause=600, auto_commit_interval_ms=100)
    wait_for("a record", lambda: read)
    scene.expect("stuck", "@", "at offset 1 ", after=30)
    assert [it for it in scene.cluster.findings() if "healthy" in str(it)] == []


def reader(scene, handle, **more):
    """A member that commits only as `handle` does, which gets the consumer and each record."""
    scene.member(handle=handle, enable_auto_commit=False, **more)


@situation
def never_commits(scene):
    scene.klamm("topic create @")
    scene.send(count=5)
    reader(scene, lambda *_: None)
    scene.expect("never_commits", "5 records of @", after=40, severity="note")


@situation
def first_record_fails(scene):
    def fail(consumer, record):
        consumer.seek(TopicPartition(scene.name, 0, record.offset()))

    scene.klamm("topic create @")
    scene.send(count=5)
    reader(scene, fail, pause=1)
    scene.expect("stuck", "@", "at offset 0 ", "repeatedly seeks back", after=40)


@situation
def commits_the_last_offset(scene):
    def commit(consumer, record):
        offsets = [TopicPartition(scene.name, record.partition(), record.offset())]
        consumer.commit(offsets=offsets, asynchronous=False)

    scene.klamm("topic create @ -p 2")
    for partition in range(2):
        scene.send(count=3, partition=partition)
    reader(scene, commit)
    scene.expect("commits_last_offset", "@", "plus 1", after=40)


@situation
def commits_too_far(scene):
    def commit(consumer, record):
        offsets = [TopicPartition(scene.name, 0, record.offset() + 2)]
        consumer.commit(offsets=offsets, asynchronous=False)

    scene.klamm("topic create @")
    scene.send(count=3)
    reader(scene, commit)
    scene.expect("commits_ahead", "@", "which ends at 3", after=25)


@situation
def paused_partition(scene):
    def pause(consumer, record):
        consumer.commit(record, asynchronous=False)
        if record.partition() == 1:
            consumer.pause([TopicPartition(scene.name, 1)])

    scene.klamm("topic create @ -p 2")
    scene.send(count=3, partition=1)
    reader(scene, pause)
    scene.expect("stuck", "@", "of partition 1", "paused", after=40)


@situation
def begins_at_the_end(scene):
    scene.klamm("topic create @")
    scene.send(count=40)
    scene.member(auto_offset_reset="latest")
    scene.expect("began_at_end", "@", "40 earlier records", "auto.offset.reset", after=15)


@situation
def pattern_without_its_mark(scene):
    scene.member(topic=f"{scene.name}-.*")
    scene.expect("unknown_topic", "@", "must begin with ^")


@situation
def starts_at_offset_zero(scene):
    scene.klamm("topic create @")
    scene.send(count=50)
    scene.klamm("topic delete-records @ --offset 40")
    scene.consumer().assign([TopicPartition(scene.name, 0, 0)])
    scene.expect("offset_out_of_range", "@", "now begins at 40", severity="note")
    scene.klamm("topic delete @")
    wait_for("its end", lambda: "begins at 40" not in str(scene.cluster.findings()))


@situation
def topic_comes_later(scene):
    scene.member()
    scene.expect("unknown_topic", 'client "@"', severity="note")
    # Like those of Java, it allows the creation of its topic, and joins without it.
    scene.member(client_id="joined", group_protocol="consumer", allow_auto_create_topics=True)
    scene.expect("unknown_topic", "A member subscribes to @", severity="note")
    scene.expect_no_problem(seconds=5)


@situation
def static_member_restarts(scene):
    scene.klamm("topic create @")
    config = scene.consumer_config(group_instance_id="pod", session_timeout_ms=60_000)
    consumer = Consumer(config)
    consumer.subscribe([scene.name])
    scene.send()
    # An error, such as that of a node that does not know the topic yet, comes before the consumer is a member.
    wait_for("a record", lambda: (record := consumer.poll(1)) and not record.error())
    consumer.close()
    scene.send()
    scene.expect("waits_for_member", "@", "static member", after=35, severity="note")
    scene.expect_no_problem(seconds=10)


@situation
def regular_transactions(scene):
    scene.klamm("topic create @")
    producer = transactional(scene)
    scene.send(producer)
    scene.expect("open_transaction", "@")
    time.sleep(8)
    producer.commit_transaction(PATIENCE)
    wait_for("its end", lambda: not scene.problems())
    producer.begin_transaction()
    scene.send(producer)
    scene.expect_no_problem(seconds=12)
    producer.commit_transaction(PATIENCE)


@situation
def short_connections(scene):
    """A client that ends during its TLS handshake may well trust the certificate."""
    host, port = scene.cluster.tls.split(":")
    with socket.create_connection((host, int(port)), source_address=("127.0.0.77", 0)) as link:
        link.sendall(b"\x16\x03\x01\x02\x00")
        link.shutdown(socket.SHUT_WR)
        link.recv(100)
    assert "127.0.0.77" not in str(scene.cluster.doctor())


@situation
def slow_poll(scene):
    scene.klamm("topic create @")
    scene.send(count=100)
    read = scene.member(
        pause=7.5, session_timeout_ms=6000, max_poll_interval_ms=6000, heartbeat_interval_ms=500
    )
    wait_for("three returns", lambda: len(read) > 3)
    scene.expect("repeated_rebalances", 'client "@"', "max.poll.interval.ms")


def killed_member(scene, protocol):
    scene.klamm("topic create @ -p 2")
    config = json.dumps(scene.consumer_config(group_protocol=protocol, client_id="victim"))
    environment = os.environ | {"PYTHONPATH": ":".join(sys.path)}
    victim = scene.process(sys.executable, "-c", MEMBER, config, scene.name, env=environment)
    scene.wait_for_members(1)
    victim.kill()
    scene.member(group_protocol=protocol)
    scene.expect("waits_for_member", "@", '"victim"', "seems dead")


@situation
def killed_classic_member(scene):
    killed_member(scene, "classic")


@situation
def killed_member_of_the_new_protocol(scene):
    killed_member(scene, "consumer")


@situation
def shared_group_id(scene):
    scene.klamm("topic create @-orders @-refunds")
    for count, topic in enumerate(("orders", "refunds"), 1):
        words = scene.cluster.plain, scene.name, f"{scene.name}-{topic}"
        modules = Path(__file__).parent.parent / "clients" / "node"
        scene.process(
            "node",
            "--input-type=commonjs",
            "--no-warnings",
            "-e",
            KAFKAJS_MEMBER,
            *words,
            cwd=modules,
        )
        scene.wait_for_members(count)
    scene.expect("unread_topic", "No member reads @-refunds", "group id")


@situation
def too_many_members(scene):
    scene.klamm("topic create @ -p 2")
    for _ in range(3):
        scene.member()
    scene.wait_for_members(3)
    scene.expect("idle_members", "@", "1 of its 3 members", "only 2 partitions", severity="note")


@situation
def forgotten_commit(scene):
    scene.klamm("topic create @")
    producer = transactional(scene, transaction_timeout_ms=600_000)
    scene.member()
    scene.wait_for_members(1)
    scene.send(producer)
    scene.send(count=4)
    scene.expect("open_transaction", "5 records", "transaction fence @")
    assert "open_transaction" in str(scene.cluster.doctor(f"--group {scene.name}"))
    assert "open_transaction" not in str(scene.cluster.doctor("--group another"))


@situation
def short_retention(scene):
    scene.klamm("topic create @ -c retention.ms=7d")
    scene.send(count=1000, timestamp=int(time.time() - 5 * 86_400) * 1000)
    scene.klamm("consume @ --group @ --from-beginning -n 100")
    scene.expect("lagging", "900 unread records of @", "no members", "5 days", severity="note")
    assert "expires_unread" not in str(scene.cluster.doctor(f"--group {scene.name}"))
    scene.klamm("topic alter @ -c retention.ms=20s")
    scene.expect("expires_unread", "900 unread records of @", after=10, severity="note")
    scene.expect("deleted_unread", "900 records of @", after=10, severity="note")
    scene.member()
    scene.wait_for_members(1)
    scene.expect("offset_out_of_range", "@", "900 records")
    assert "offset_out_of_range" in str(scene.cluster.doctor(f"--group {scene.name}"))
    assert "offset_out_of_range" not in str(scene.cluster.doctor("--group another"))
    scene.expect("deleted_unread", "900 records of @", severity=None)
    wait_for("its event", lambda: "900 unread" in scene.klamm("cluster events --group @"))


@situation
def rejected_without_key(scene):
    scene.klamm("topic create @ -p 10 -c cleanup.policy=compact")
    scene.send(scene.producer(sticky_partitioning_linger_ms=0), 212)
    scene.expect("records_rejected", '212 records of client "@" (127.0.0.1)', "no key")


@situation
def rejected_silently(scene):
    scene.klamm("topic create @")
    producer = scene.producer(acks=0, message_max_bytes=9 << 20)
    scene.send(producer, value=bytes(2 << 20))
    scene.expect("records_rejected", "@", "2.0 MiB", "max.message.bytes", "acks=0")


@situation
def timestamps_in_other_units(scene):
    scene.klamm("topic create @")
    scene.send(timestamp=time.time_ns())
    scene.expect("records_rejected", "@", "future")


@situation
def mistyped_topic(scene):
    scene.klamm("topic create @s")
    scene.member(client_id="reader")
    producer = scene.producer()
    producer.produce(scene.name, b"confidential")
    scene.expect("unknown_topic", 'client "@"', "Does it mean @s?")
    scene.expect("unknown_topic", "@", 'client "reader"')
    scene.klamm("topic create @")
    wait_for(
        "its end", lambda: "unknown_topic" not in str(scene.cluster.doctor(f"--topic {scene.name}"))
    )


@situation
def missing_right(scene):
    scene.klamm("topic create @")
    scene.klamm("acl allow alice read @")
    producer = scene.producer(**login(scene, "secret"))
    wait_for("the rule", lambda: not producer.list_topics(scene.name).topics[scene.name].error)
    scene.send(scene.producer(**login(scene, "secret")))
    scene.expect("request_denied", "User:alice", "`klamm acl allow alice write @`")


@situation
def wrong_security(scene):
    cluster = scene.cluster
    for config, kind, words in [
        (login(scene, "confidential"), "login_failed", "password"),
        (
            login(scene, "secret") | {"bootstrap_servers": cluster.plain},
            "login_failed",
            "=PLAINTEXT",
        ),
        ({"bootstrap_servers": cluster.sasl}, "connection_refused", "=SASL_PLAINTEXT in"),
        ({"security_protocol": "SSL"}, "connection_refused", "the client uses TLS"),
        ({"bootstrap_servers": cluster.tls}, "connection_refused", "does not use TLS"),
        (
            {"bootstrap_servers": cluster.tls, "security_protocol": "SSL"},
            "connection_refused",
            "must trust",
        ),
    ]:
        producer = scene.producer(**config)
        producer.produce(scene.name)
        scene.expect(kind, words)


@situation
def refused_by_the_group(scene):
    scene.klamm("topic create @")
    scene.member(partition_assignment_strategy="range")
    scene.wait_for_members(1)
    scene.member(partition_assignment_strategy="cooperative-sticky")
    scene.expect("join_refused", "@", "assignor", "cooperative-sticky")
    scene.member(session_timeout_ms=4000)
    scene.expect("join_refused", "@", "4000 ms", "session.timeout.ms")
    with suppress(KafkaException):
        scene.consumer().commit(offsets=[TopicPartition(scene.name, 0, 0)], asynchronous=False)
    scene.expect("commit_refused", "@", "the group has members")


@situation
def same_instance_id(scene):
    scene.klamm("topic create @")
    scene.member(group_instance_id="pod")
    scene.wait_for_members(1)
    scene.member(group_instance_id="pod")
    scene.expect("member_removed", "@", "group.instance.id")


@situation
def same_transactional_id(scene):
    scene.klamm("topic create @")
    first = transactional(scene, client_id="first")
    scene.send(first)
    transactional(scene)
    with suppress(KafkaException):
        first.commit_transaction(PATIENCE)
    scene.expect("producer_fenced", "@", '"first"', "its own transactional.id")


@situation
def long_transaction_timeout(scene):
    with suppress(KafkaException):
        transactional(scene, transaction_timeout_ms=3_600_000)
    scene.expect("transaction_refused", "@", "transaction.max.timeout.ms")


@situation
def low_quota(scene):
    scene.klamm("quota set --client-id @ --produce 10KB --fetch 10KB")
    scene.klamm("topic create @")
    scene.send(value=bytes(500_000))
    scene.expect("throttled", "@", "producer_byte_rate")
    scene.consumer().assign([TopicPartition(scene.name, 0, 0)])
    scene.expect("throttled", "@", "consumer_byte_rate")


@situation
def failing_jobs(scene):
    scene.klamm("topic create @ dlq.@ -c errors.deadletterqueue.group.enable=true")
    scene.klamm("config alter --group @ --config errors.deadletterqueue.topic.name=dlq.@")
    scene.send(count=2)
    scene.klamm("consume @ --share-group @ --from-beginning --reject -n 2")
    scene.expect("dead_letters", "2 dead letters in dlq.@")
    scene.expect("given_up", "@", "2 jobs", "rejected", severity="note")


@situation
def deletion_at_a_terminal(scene):
    scene.klamm("topic create @")
    scene.send(count=3)
    for line, answer, code in [
        ("topic alter @ -c retention.ms=30", b"\n", 1),
        ("topic delete-records @ --all", b"n\n", 1),
        ("topic delete @", b"y\n", 0),
    ]:
        screen, terminal = os.openpty()
        os.write(screen, answer)
        command = scene.cluster.command(line.replace("@", scene.name))
        done = subprocess.run(
            command, stdin=terminal, stdout=terminal, stderr=terminal, timeout=PATIENCE
        )
        os.close(terminal)
        shown = b""
        with suppress(OSError):
            while more := os.read(screen, 4096):
                shown += more
        os.close(screen)
        assert done.returncode == code and b" 3 records" in shown and b"[y/N]" in shown, shown
