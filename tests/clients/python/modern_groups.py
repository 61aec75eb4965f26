"""Consumer groups (KIP-848) and share groups. Of Python's clients, only librdkafka has them."""

from functools import partial

from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from groups import rebalance
from reading import made
from suite import equal, eventually, unique


def share_group(client):
    """Released records come again with a higher delivery count, and accepted ones do not."""
    topic, group = made(client, "shared", 2), unique("shared")
    earliest = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=[earliest])
    client.admin.incremental_alter_configs([resource])[resource].result(30)
    producer = client.producer(linger_ms=5)
    for number in range(100):
        producer.send(topic, number // 50, str(number).encode())
    producer.flush()
    consumer = ShareConsumer(
        {
            "bootstrap.servers": client.bootstrap,
            "group.id": group,
            "share.acknowledgement.mode": "explicit",
        }
    )
    consumer.subscribe([topic])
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


PROMISES = {
    "group-848-migration": partial(rebalance, protocol="consumer"),
    "share-group": share_group,
}
NEEDS = {"group-848-migration": "consumer-groups-848", "share-group": "share-groups"}
