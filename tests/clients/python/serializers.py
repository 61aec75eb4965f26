"""Confluent's registry client and serializers, with one interface for the three formats."""

import json
import os
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

FOLDER = Path(os.environ["SCHEMAS"])
ORDERS = json.loads((FOLDER / "orders.json").read_bytes())
DESCRIPTORS = json.loads((FOLDER / "descriptors.json").read_bytes())

MODES = {
    "register": {},
    "lookup": {"auto.register.schemas": False},
    "latest": {"auto.register.schemas": False, "use.latest.version": True},
    "header": {"schema.id.serializer": sr.header_schema_id_serializer},
}


class Format(NamedTuple):
    type: str
    extension: str
    reference: str  # the name under which an order refers to the address

    def text(self, name: str) -> str:
        return (FOLDER / f"{name}.{self.extension}").read_text()


FORMATS = {
    "avro": Format("AVRO", "avsc", "shop.Address"),
    "json": Format("JSON", "json", "https://example.com/address.json"),
    "protobuf": Format("PROTOBUF", "proto", "address.proto"),
}


def message_class(name: str):
    """The class that protoc would generate for this version of the order."""
    pool = descriptor_pool.DescriptorPool()
    for file in ("address", name):
        descriptor = json_format.ParseDict(DESCRIPTORS[file], descriptor_pb2.FileDescriptorProto())
        pool.AddSerializedFile(descriptor.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def login(kind: str, secret: str) -> dict:
    options = {}
    if kind == "basic":
        options["basic.auth.user.info"] = f"alice:{secret}"
    elif kind == "bearer":
        options |= {
            "bearer.auth.credentials.source": "STATIC_TOKEN",
            "bearer.auth.token": secret,
            "bearer.auth.logical.cluster": "any",
            "bearer.auth.identity.pool.id": "any",
        }
    else:
        options["ssl.certificate.location"] = secret
    return options


class Registry:
    """A client with empty caches."""

    def __init__(self, urls: list, options: dict | None = None):
        common = {
            "url": ",".join(urls),
            "ssl.ca.location": os.environ["AUTHORITY"],
            "retries.wait.ms": 10,
            "retries.max.wait.ms": 100,
        }
        self.client = sr.SchemaRegistryClient(common | (options or {}))

    def register_text(self, subject: str, format: Format, text: str) -> int:
        return self.client.register_schema(subject, sr.Schema(text, format.type))

    def register(self, subject: str, format: Format, name: str) -> int:
        """Registers a version of the order from its file."""
        return self.client.register_schema(subject, self._schema(format, name))

    def _schema(self, format: Format, name: str) -> sr.Schema:
        subject = f"address.{format.extension}"
        self.register_text(subject, format, format.text("address"))
        references = [sr.SchemaReference(format.reference, subject, 1)]
        return sr.Schema(format.text(name), format.type, references)

    def serialize(self, topic: str, format: Format, name: str, mode: str) -> tuple:
        """Returns the value and the headers of a record with the order `name`."""
        order, options = ORDERS[name], MODES[mode]
        if format.type == "AVRO":
            serializer = AvroSerializer(self.client, self._schema(format, name), conf=options)
        elif format.type == "JSON":
            serializer = JSONSerializer(self._schema(format, name), self.client, conf=options)
        else:
            order = json_format.ParseDict(order, message_class(name)())
            serializer = ProtobufSerializer(type(order), self.client, options)
        context = SerializationContext(topic, MessageField.VALUE, [])
        return serializer(order, context), context.headers

    def deserialize(self, topic: str, format: Format, value: bytes, headers: list) -> dict:
        context = SerializationContext(topic, MessageField.VALUE, headers)
        if format.type == "AVRO":
            return AvroDeserializer(self.client)(value, context)
        if format.type == "JSON":
            return JSONDeserializer(None, schema_registry_client=self.client)(value, context)
        deserializer = ProtobufDeserializer(message_class("second"), {}, self.client)
        return json_format.MessageToDict(deserializer(value, context))
