"""Debezium: PostgreSQL -> Kafka Connect -> a secured cluster.

Connect's user has exactly the rights that docs/works-with.md gives it.
"""

import json
import os
import re
import secrets
import shlex
import subprocess
from contextlib import closing
from functools import cache
from pathlib import Path

import postgres
import topics
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from patience import PATIENCE, eventually
from program import WORK
from suite import QUICK, control, equal
from workers import PORT, Workers, properties

ROWS = 300 if QUICK else 3_000  # in the snapshot, and inserted by each round of changes
PAGE = Path(__file__).resolve().parents[2] / "docs" / "works-with.md"
USER, PASSWORD = "connect", secrets.token_hex(16)
TOPIC = "shop.public.orders"
LOGIN = {
    "bootstrap.servers": topics.BOOTSTRAP,
    **topics.LOGIN,
    "sasl.username": USER,
    "sasl.password": PASSWORD,
}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"
JAVA_LOGIN = {
    "security.protocol": "SASL_SSL",
    "ssl.truststore.type": "PEM",
    "ssl.truststore.location": LOGIN["ssl.ca.location"],
    "sasl.mechanism": LOGIN["sasl.mechanism"],
    "sasl.jaas.config": f'{SCRAM} required username="{USER}" password="{PASSWORD}";',
}
WORKER = {
    "plugin.path": os.environ["PLUGINS"],
    "key.converter.schemas.enable": "false",
    "value.converter.schemas.enable": "false",
    **{f"{kind}.storage.replication.factor": -1 for kind in ("config", "offset", "status")},
    **JAVA_LOGIN,
    **{f"producer.{key}": value for key, value in JAVA_LOGIN.items()},
    **{f"admin.{key}": value for key, value in JAVA_LOGIN.items()},
}


def klamm(*words: object) -> None:
    admin = properties("admin", {"bootstrap.servers": topics.BOOTSTRAP, **topics.LOGIN})
    command = [os.environ["KLAMM"], *map(str, words), "--command-config", admin]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{words} exited with status {done.returncode}: {done.stderr}"


def rules() -> list[AclBinding]:
    anything = (ResourceType.ANY, None, ResourcePatternType.ANY, None, None)
    every = AclBindingFilter(*anything, AclOperation.ANY, AclPermissionType.ANY)
    return topics.admin().describe_acls(every).result(PATIENCE)


@cache
def follow_the_page() -> None:
    """Runs the commands in the section Debezium."""
    section = PAGE.read_text().split("\n## Debezium\n")[1].split("\n## ")[0]
    (password := WORK / "password").write_text(PASSWORD)
    for line in re.findall(r"^klamm (.*)", section, re.MULTILINE):
        words = shlex.split(line, comments=True)
        klamm(*words, *(("--new-password-file", password) if words[0] == "user" else ()))
    client = AdminClient(LOGIN)
    # A login and the rules reach each node some time after the response.
    eventually("the user may create its topics", lambda: creation_error(client, TOPIC) is None)


def error_of(action) -> int | None:
    try:
        action()
    except KafkaException as error:
        return error.args[0].code()
    return None


def creation_error(client: AdminClient, topic: str) -> int | None:
    created = client.create_topics([NewTopic(topic, 1)], validate_only=True)[topic]
    return error_of(created.result)


class Orders:
    """A table, and the events that its changes must cause. An event is (op, id, version)."""

    def __init__(self, database: postgres.Database) -> None:
        self.sql, self.next = database.sql, 0
        self.sql("create table orders (id int primary key, version int, item text);")
        self.expected = {("r", key, version) for _, key, version in self._insert()}

    def _events(self, op: str, statements: list[str]) -> set:
        rows = self.sql("".join(f"{it} returning id, version;" for it in statements))
        assert rows, f"no row was changed by {statements[0]}"
        return {(op, int(key), None if op == "d" else int(version)) for key, version in rows}

    def _insert(self) -> set:
        ids = f"generate_series({self.next}, {self.next + ROWS - 1})"
        self.next += ROWS
        return self._events("c", [f"insert into orders select n, 0, md5(n::text) from {ids} n"])

    def change(self) -> None:
        self.expected |= self._insert()
        update = "update orders set version = version + 1, item = md5(item) where id % {} = 0"
        self.expected |= self._events("u", [update.format(n) for n in (3, 5, 7)])
        self.expected |= self._events("d", ["delete from orders where id % 11 = version"])

    def rows(self) -> dict:
        return {
            int(key): {"id": int(key), "version": int(version), "item": item}
            for key, version, item in self.sql("select * from orders;")
        }


def replay(records: list[topics.Record]) -> tuple[set, dict]:
    """The events in the records, and the table that results. Only tombstones delete rows."""
    events, table = set(), {}
    for record in records:
        key = json.loads(record.key)["id"]
        if record.value is None:
            table.pop(key, None)
            continue
        change = json.loads(record.value)
        events.add((change["op"], key, change["after"] and change["after"]["version"]))
        if change["after"]:
            table[key] = change["after"]
    return events, table


def arrives(orders: Orders, reader: topics.Reader) -> None:
    wanted = orders.expected, orders.rows()
    try:
        eventually("the topic has all changes", lambda: replay(reader.read()) == wanted)
    except AssertionError:
        events, table = replay(reader.records)
        equal(set(), orders.expected - events, "missing events")
        equal(set(), events - orders.expected, "events without a change")
        equal({}, {key: row for key, row in table.items() if wanted[1].get(key) != row}, "old rows")
        raise


def connector(database: postgres.Database) -> dict:
    return {
        "name": "shop",
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1",
        "database.port": database.port,
        "database.user": postgres.USER,
        "database.password": database.password,
        "database.dbname": "postgres",
        "topic.prefix": "shop",
        "topic.creation.default.partitions": 3,
        "topic.creation.default.replication.factor": -1,
    }


def is_streaming(workers: Workers) -> bool:
    stored = workers.persist("GET", "/connectors/shop/offsets")["offsets"]
    return any("snapshot" not in it["offset"] for it in stored)


def changes_kill9() -> None:
    with postgres.running(PORT + 2) as database:
        follow_the_page()
        orders = Orders(database)
        workers = Workers("connect-shop", **WORKER)
        workers.create(connector(database))

        def has_begun() -> bool:
            return bool(workers.places()) and TOPIC in topics.names()

        eventually("Connect creates the topic", has_begun)
        reader = topics.Reader(TOPIC)
        arrives(orders, reader)
        # Until then, a restarted task takes a second snapshot and skips the changes before it.
        orders.change()
        eventually("an offset after the snapshot is stored", lambda: is_streaming(workers))
        # Each node is killed once, so every leader and coordinator moves.
        nodes = len(topics.BOOTSTRAP.split(","))
        for _ in range(nodes):
            orders.change()
            control("kill9")
            orders.change()
            if nodes > 1:  # a cluster must deliver while the node is down
                arrives(orders, reader)
            control("start")
        # New workers must find the connector and its offset, or they take a second snapshot.
        arrives(orders, reader)
        workers.stop()
        orders.change()
        workers.start()
        arrives(orders, reader)
        equal(1, len(workers.places()), "running tasks")
        workers.stop()
        arrives(orders, topics.Reader(TOPIC))


def write_error(topic: str) -> int | None:
    producer, errors = Producer(LOGIN), []
    producer.produce(topic, "value", on_delivery=lambda error, _: errors.append(error))
    equal(0, producer.flush(PATIENCE), "records without a response")
    return errors[0] and errors[0].code()


def read_error(topic: str, group: str = "connect-reader") -> int | None:
    settings = {**LOGIN, "group.id": group, "auto.offset.reset": "earliest"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        error = consumer.poll(PATIENCE).error()
        return error and error.code()


def only_prefixes() -> None:
    follow_the_page()
    kinds = {(rule.restype, rule.resource_pattern_type, rule.name) for rule in rules()}
    prefixes = {(ResourceType.TOPIC, "connect-"), (ResourceType.TOPIC, "shop.")}
    prefixes.add((ResourceType.GROUP, "connect-"))
    equal({(kind, ResourcePatternType.PREFIXED, name) for kind, name in prefixes}, kinds, "rules")

    for topic in ("connect-own", "shop.own", "shopping"):
        topics.write(topics.create(topic, replicas=-1), [("key", "value", 0)])
    denied = KafkaError.TOPIC_AUTHORIZATION_FAILED
    equal(None, write_error("shop.own"), "error of a write inside the prefixes")
    equal(denied, write_error("shopping"), "error of a write outside")
    equal({0: 1}, topics.offsets("shopping"), "end of the topic outside")
    equal(None, read_error("connect-own"), "error of a read inside")
    equal(denied, read_error("shopping"), "error of a read outside")
    equal(denied, read_error("shop.own"), "error of a read where the user may only write")
    error = read_error("connect-own", group="billing")
    equal(KafkaError.GROUP_AUTHORIZATION_FAILED, error, "error of a read in a group outside")

    client = AdminClient(LOGIN)
    equal(denied, creation_error(client, "payroll"), "error of a new topic outside")
    assert "shopping" not in client.list_topics(timeout=PATIENCE).topics, (
        "a foreign topic is listed"
    )
    topic = (ResourceType.TOPIC, "shopping", ResourcePatternType.LITERAL)
    rule = AclBinding(*topic, f"User:{USER}", "*", AclOperation.READ, AclPermissionType.ALLOW)
    error = error_of(client.create_acls([rule])[rule].result)
    equal(KafkaError.CLUSTER_AUTHORIZATION_FAILED, error, "error of a new rule")


PROMISES = {"changes-kill9": changes_kill9, "only-prefixes": only_prefixes}
NEEDS = dict.fromkeys(PROMISES, "acls")
