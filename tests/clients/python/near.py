"""A consumer reads from the follower in its rack (KIP-392). Of Python's clients, librdkafka is tested."""

from confluent_kafka import Consumer, TopicPartition
from suite import control, equal, eventually, unique
from transactions import transactional


def read_from_follower(client):
    """The follower serves committed records. When it dies, the consumer continues at its position."""
    topic = unique("near")
    control(f"followers/create/{topic}")
    producer = transactional(client, topic)
    for value, end in ((b"aborted", producer.abort), (b"committed", producer.commit)):
        producer.begin()
        producer.send(topic, 0, value).result(30)
        end()
    producer.close()
    consumer = Consumer(
        {
            "bootstrap.servers": client.bootstrap,
            "group.id": topic,
            "enable.auto.commit": False,
            "client.rack": "rack-3",
            "isolation.level": "read_committed",
            "auto.offset.reset": "error",
        }
    )
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = []

    def has(count):
        values.extend(it.value() for it in consumer.consume(10, 0.1) if not it.error())
        return len(values) >= count

    eventually("the committed record", lambda: has(1))
    control(f"followers/check/{topic}")
    control(f"followers/kill9/{topic}")
    eventually("the records after the kill", lambda: has(3))
    equal([b"committed", b"0", b"1"], values, "values")
    consumer.close()
    control(f"followers/end/{topic}")


PROMISES = {"read-from-follower": read_from_follower}
NEEDS = dict.fromkeys(PROMISES, "several nodes")
