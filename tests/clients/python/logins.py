"""Clients with the right password, token or certificate write and read, and others do not."""

import asyncio
import os
import ssl
import time
from dataclasses import dataclass, replace
from functools import partial

import aiokafka
import aiokafka.abc
import confluent_kafka as ck
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider
from suite import PATIENCE, eventually, unique

AUTHORITY = os.environ["AUTHORITY"]


@dataclass
class Login:
    """A line of `LOGINS`; see harness/credentials.py."""

    name: str
    address: str
    protocol: str
    mechanism: str
    secret: str
    wrong_secret: str


def librdkafka(login, topic):
    """Writes a record and returns what it reads."""
    reasons = []
    options = {
        "bootstrap.servers": login.address,
        "security.protocol": login.protocol,
        "ssl.ca.location": AUTHORITY,
        "error_cb": lambda error: reasons.append(error.str()),
    }
    if not login.mechanism:
        options |= {"ssl.key.location": login.secret, "ssl.certificate.location": login.secret}
    elif login.mechanism == "OAUTHBEARER":
        options["sasl.mechanism"] = login.mechanism
        options["oauth_cb"] = lambda _: (login.secret, time.time() + 3600)
    else:
        options["sasl.mechanism"] = login.mechanism
        options |= {"sasl.username": "alice", "sasl.password": login.secret}
    producer = ck.Producer(options)
    producer.produce(topic, b"hello")
    eventually("a login", lambda: producer.flush(0.1) == 0 or reasons)
    if reasons:
        producer.purge()
        raise PermissionError(reasons[0])
    consumer = ck.Consumer({**options, "group.id": "logins"})
    consumer.assign([ck.TopicPartition(topic, 0, 0)])
    record = consumer.poll(PATIENCE)
    consumer.close()
    return record.value()


def _options(login, tokens):
    tls = ssl.create_default_context(cafile=AUTHORITY)
    options = {
        "bootstrap_servers": login.address,
        "security_protocol": login.protocol,
        "ssl_context": tls,
    }
    if not login.mechanism:
        tls.load_cert_chain(login.secret)
        return options
    return options | {
        "sasl_mechanism": login.mechanism,
        "sasl_plain_username": "alice",
        "sasl_plain_password": login.secret,
        "sasl_oauth_token_provider": tokens,
    }


def kafka_python(login, topic):
    class Tokens(AbstractTokenProvider):
        def token(self):
            return login.secret

    options = _options(login, Tokens())
    if login.secret == login.wrong_secret:
        # kafka-python retries a failed login until this timeout.
        options["bootstrap_timeout_ms"] = 1000
    producer = kafka.KafkaProducer(**options)
    producer.send(topic, b"hello").get(PATIENCE)
    producer.close()
    consumer = kafka.KafkaConsumer(**options)
    at = kafka.TopicPartition(topic, 0)
    consumer.assign([at])
    consumer.seek(at, 0)
    record = next(consumer)
    consumer.close()
    return record.value


async def _aiokafka(login, topic):
    class Tokens(aiokafka.abc.AbstractTokenProvider):
        async def token(self):
            return login.secret

    options = _options(login, Tokens())
    async with aiokafka.AIOKafkaProducer(**options) as producer:
        await producer.send_and_wait(topic, b"hello")
    async with aiokafka.AIOKafkaConsumer(
        topic, auto_offset_reset="earliest", **options
    ) as consumer:
        return (await consumer.getone()).value


LIBRARIES = {
    "librdkafka": librdkafka,
    "kafka-python": kafka_python,
    "aiokafka": lambda *words: asyncio.run(_aiokafka(*words)),
}


def log_in(login, client):
    topic, use = unique("login"), LIBRARIES[client.name]
    client.create_topic(topic)
    assert use(login, topic) == b"hello"
    try:
        use(replace(login, secret=login.wrong_secret), topic)
    except Exception as error:
        print("refused:", repr(error), flush=True)
    else:
        raise AssertionError("the broker accepted a wrong secret")


LOGINS = [Login(*line.split("\t")) for line in os.environ["LOGINS"].splitlines()]
PROMISES = {login.name: partial(log_in, login) for login in LOGINS}
NEEDS = dict.fromkeys(PROMISES, "sasl")
