"""Consumer groups (KIP-848) and share groups. Of Python's clients, only librdkafka has them."""

import time
from functools import partial

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from groups import Member, rebalance, shared
from reading import made, numbers
from suite import NODES, control, equal, eventually, unique


def send(client, topic, first):
    """Writes 100 numbers to two partitions."""
    producer = client.producer(linger_ms=5)
    for number in range(first, first + 100):
        producer.send(topic, number % 100 // 50, str(number).encode())
    producer.flush()
    producer.close()


def worker(client, topic, *configs):
    """The only member of a new share group, which begins at the first record."""
    group = unique("shared")
    entries = [
        ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in [("share.auto.offset.reset", "earliest"), *configs]
    ]
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    client.admin.incremental_alter_configs([resource])[resource].result(30)
    consumer = ShareConsumer(
        {
            "bootstrap.servers": client.bootstrap,
            "group.id": group,
            "share.acknowledgement.mode": "explicit",
        }
    )
    consumer.subscribe([topic])
    return consumer


def between_kills(work):
    """Kills each node once, so that every coordinator and leader moves. `work` gets a first number."""
    for kills in range(NODES + 1):
        if kills:
            control("kill9")
            control("start")
        work(100 * kills)


def share_group(client):
    """Released records are redelivered with a higher delivery count. Accepted ones are not."""
    topic = made(client, "shared", 2)
    send(client, topic, 0)
    consumer = worker(client, topic)
    accepted = []

    def work():
        for message in consumer.poll(0.2):
            number, count = int(message.value()), message.delivery_count()
            if count <= number % 2:
                consumer.acknowledge(message, AcknowledgeType.RELEASE)
            else:
                consumer.acknowledge(message, AcknowledgeType.ACCEPT)
                accepted.append((number, count))
        equal([], [error for error in consumer.commit_sync().values() if error], "errors")
        return len(accepted) >= 100

    eventually("every record is accepted", work)
    consumer.close()
    equal([(number, 1 + number % 2) for number in range(100)], sorted(accepted), "deliveries")


def share_group_killed(client):
    """A member gets all records. None is redelivered after its acknowledgement was confirmed."""
    topic = made(client, "shared", 2)
    consumer, confirmed = worker(client, topic), set()

    def accept():
        messages = [message for message in consumer.poll(0.2) if not message.error()]
        for message in messages:
            assert message.value() not in confirmed, f"{message.value()} was redelivered"
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
        failed = {place.partition for place, error in consumer.commit_sync().items() if error}
        confirmed.update(one.value() for one in messages if one.partition() not in failed)
        return confirmed

    def work(first):
        send(client, topic, first)
        eventually("every record is accepted", lambda: accept() == set(numbers(0, first + 100)))

    between_kills(work)
    consumer.close()


def jobs_killed(client):
    """Every fifth number is scheduled. The others have their remainder as key."""
    topic = made(client, "jobs", configs={"delivery.delay.max.ms": "60000"})
    consumer = worker(client, topic, ("share.delivery.order", "key"))
    total, received, accepted = 100 * (NODES + 1), set(), set()
    due = {number: int(time.time() * 1000) + 30 * number for number in range(0, total, 5)}
    producer = Producer(
        {
            "bootstrap.servers": client.bootstrap,
            "compression.type": "lz4",
            "enable.idempotence": True,
        }
    )
    for number in range(total):
        headers = {"klamm.deliver.at": str(due[number])} if number in due else {}
        producer.produce(topic, str(number), str(number % 5), headers=headers)
    equal(0, producer.flush(30), "unsent records")

    def work():
        before = set(accepted)
        for message in (it for it in consumer.poll(0.2) if not it.error()):
            number = int(message.value())
            if number in due:
                assert time.time() * 1000 >= due[number], f"{number} is early"
            else:
                assert number < 5 or number - 5 in before, f"{number} has overtaken"
                assert number + 5 not in received, f"{number} was overtaken"
            if number % 7 == 0 and number not in received:
                consumer.acknowledge(message, AcknowledgeType.RELEASE)
            else:
                consumer.acknowledge(message, AcknowledgeType.ACCEPT)
                accepted.add(number)
            received.add(number)
        consumer.commit_sync()
        return len(accepted)

    between_kills(lambda first: eventually("jobs are accepted", lambda: work() >= first + 100))
    consumer.close()


def consumer_group_killed(client):
    """Two members read all records, without a rebalance."""
    topic, group, seen = made(client, "modern", 2), unique("modern"), set()
    members = [Member(client, group, topic, seen, protocol="consumer") for _ in range(2)]
    eventually("both share", lambda: shared(2, *members))
    changes = [member.changes for member in members]

    def work(first):
        send(client, topic, first)
        expected = set(numbers(0, first + 100))
        eventually("every record was seen", lambda: shared(2, *members) and seen == expected)

    between_kills(work)
    equal(changes, [member.changes for member in members], "changes of the assignments")
    for member in members:
        member.close()


PROMISES = {
    "group-848-migration": partial(rebalance, protocol="consumer"),
    "group-848-kill9": consumer_group_killed,
    "share-group": share_group,
    "share-group-kill9": share_group_killed,
    "share-jobs-kill9": jobs_killed,
}
NEEDS = {name: "consumer-groups-848" if "848" in name else "share-groups" for name in PROMISES}
NEEDS["share-jobs-kill9"] = "jobs"
