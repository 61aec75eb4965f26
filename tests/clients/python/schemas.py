"""Confluent's serializers register, find and read schemas, also while a node is killed."""

import itertools
import json
import os
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from confluent_kafka.schema_registry import SchemaRegistryError
from httpx2 import TransportError
from reading import made, read_all
from serializers import FORMATS, ORDERS, Registry, login
from suite import NODES, control, equal, eventually, unique

URLS = [f"http://{address}" for address in os.environ["ADDRESSES"].split(",")]
WRITERS = 3
turns = itertools.count()


def connect() -> Registry:
    """Each client prefers the next node, so writes and the reads after them use different nodes."""
    first = next(turns) % len(URLS)
    return Registry(URLS[first:] + URLS[:first])


def schema_id(record: tuple) -> int:
    equal(0, record[0][0], "magic byte")
    return int.from_bytes(record[0][1:5])


def status(call) -> int:
    try:
        call()
    except SchemaRegistryError as error:
        return error.http_status_code
    return 200


def send(client, topic: str, records: list) -> None:
    producer = client.producer()
    for value, headers in records:
        producer.send(topic, 0, value, headers=headers).result(30)
    producer.close()


def read_orders(client, topic: str, format) -> list:
    registry = connect()
    records = read_all(client, topic)
    return [registry.deserialize(topic, format, one.value, one.headers) for one in records]


def evolution(format, client):
    topic = made(client, "schema")
    write = partial(connect().serialize, topic, format, mode="register")
    send(client, topic, [write("first"), write("second")])
    equal(409, status(lambda: write("incompatible")), "status of an incompatible schema")
    equal([1, 2], connect().client.get_versions(f"{topic}-value"), "versions")
    equal([ORDERS["first"], ORDERS["second"]], read_orders(client, topic, format), "orders")


def lookup(format, client):
    topic = made(client, "lookup")

    def write(name, mode):
        return connect().serialize(topic, format, name, mode)

    equal(404, status(lambda: write("first", "lookup")), "status of an unknown schema")
    ids = [schema_id(write("first", "register"))]
    ids.append(connect().register(f"{topic}-value", format, "second"))
    records = [write("first", "lookup"), write("second", "latest")]
    equal(ids, [schema_id(record) for record in records], "ids")
    send(client, topic, records)
    equal([ORDERS["first"], ORDERS["second"]], read_orders(client, topic, format), "orders")


def header(format, client):
    topic = made(client, "header")
    value, headers = connect().serialize(topic, format, "second", "header")
    equal(["__value_schema_id"], [key for key, _ in headers], "headers")
    send(client, topic, [(value, headers)])
    equal([ORDERS["second"]], read_orders(client, topic, format), "orders")


def rest_proxy(format, client):
    """The REST proxy decodes the serializer's records, and the deserializer those of the proxy."""
    topic = made(client, "rest")
    records = [connect().serialize(topic, format, "second", it) for it in ("register", "header")]
    send(client, topic, records)
    body = {"value_schema_id": schema_id(records[0]), "records": [{"value": ORDERS["second"]}]}
    media = "jsonschema" if format.type == "JSON" else format.type.lower()
    headers = {"Content-Type": f"application/vnd.kafka.{media}.v2+json"}
    url = f"{URLS[0]}/topics/{topic}"
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers)).close()
    expected = [ORDERS["second"]] * 3
    equal(expected, read_orders(client, topic, format), "orders")
    with urllib.request.urlopen(f"{url}/partitions/0/records?offset=0") as answer:
        equal(expected, [one["value"] for one in json.load(answer)], "orders of the REST proxy")


def round_trip(format, connect) -> None:
    """Uses no topic, so that it also works while the bootstrap node is down."""
    topic = unique("trip")
    record = connect().serialize(topic, format, "first", "register")
    equal(ORDERS["first"], connect().deserialize(topic, format, *record), "order")


def log_in(kind, url, right, wrong, _client):
    round_trip(FORMATS["avro"], lambda: Registry([url], login(kind, right)))
    subjects = Registry([url], login(kind, wrong)).client.get_subjects
    try:
        equal(401, status(subjects), "status with a wrong secret")
    except TransportError:
        assert kind == "certificate", "only a wrong certificate ends the connection"


def register_new(format, ids: dict, enough: threading.Event) -> None:
    """Registers new schemas until `enough` is set, and retries each after temporary errors."""
    registry = connect()

    def attempt(name):
        text = format.text("address").replace("Address", name)
        try:
            ids[name] = registry.register_text(name, format, text)
        except SchemaRegistryError as error:
            assert error.http_status_code >= 500, error
        except TransportError:
            pass
        return name in ids

    while not enough.is_set():
        eventually("a registration", partial(attempt, unique("Address").replace("-", "")))


def kill_while_registering(format, ids: dict) -> None:
    enough = threading.Event()
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(register_new, format, ids, enough) for _ in range(WRITERS)]

        def wait_for_more(what):
            goal = len(ids) + 10
            eventually(what, lambda: len(ids) >= goal or any(one.done() for one in writers))

        try:
            wait_for_more("registrations before the kill")
            control("kill9")
            if NODES == 1:
                control("start")
            wait_for_more("registrations after the kill")
        finally:
            enough.set()
    for writer in writers:
        writer.result()


def kill9(_client):
    """Kills a node for each format. In a cluster of three, one of them leads the schemas' topic."""
    ids = {}
    for format in FORMATS.values():
        kill_while_registering(format, ids)
        round_trip(format, connect)
        control("start")
    equal(len(ids), len(set(ids.values())), "distinct ids")
    for url in URLS:
        client = Registry([url]).client
        for name, number in ids.items():
            assert name in client.get_schema(number).schema_str, f"{url}: {number} is not {name}"
            latest = client.get_latest_version(name)
            equal((number, 1), (latest.schema_id, latest.version), f"{url}: id, version of {name}")


PROMISES, NEEDS = {}, {}


def add(name: str, needs: str, check) -> None:
    PROMISES[name], NEEDS[name] = check, needs


for name, format in FORMATS.items():
    add(f"schema-{name}", "schema-registry", partial(evolution, format))
    add(f"schema-lookup-{name}", "schema-registry", partial(lookup, format))
    add(f"schema-header-{name}", "schema-registry", partial(header, format))
    add(f"schema-rest-{name}", "rest-proxy", partial(rest_proxy, format))
for line in os.environ["HTTP_LOGINS"].splitlines():
    words = line.split("\t")
    add(f"schema-login-{words[0]}", "http-logins", partial(log_in, *words))
add("schema-kill9", "schema-registry", kill9)
