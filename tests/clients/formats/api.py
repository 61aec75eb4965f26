"""Calls of the registry and of the REST proxy."""

import http.client
import json
import os
from urllib.parse import quote

BINARY = "application/vnd.kafka.binary.v2+json"


class Refused(AssertionError):
    """The request was not valid."""


class Api:
    def __init__(self):
        self.connection = http.client.HTTPConnection(os.environ["BOOTSTRAP"], timeout=120)
        self.cluster = "/v3/clusters/" + self.call("GET", "/v3/clusters")["data"][0]["cluster_id"]

    def text(self, method: str, path: str, body: str | None, kind="application/json") -> str:
        self.connection.request(method, path, body, {"Content-Type": kind})
        response = self.connection.getresponse()
        text = response.read().decode()
        if response.status == 422:
            raise Refused(f"{path}: {text}")
        assert response.status < 300, f"{path}: {response.status} {text}"
        return text

    def call(self, method: str, path: str, body=None, kind="application/json"):
        return json.loads(self.text(method, path, None if body is None else json.dumps(body), kind))

    def register(self, subject: str, kind: str, text: str, references=(), normalize=False) -> dict:
        path = f"/subjects/{quote(subject, safe='')}/versions?normalize={normalize}"
        body = {"schemaType": kind, "schema": text, "references": list(references)}
        return self.call("POST", path, body)

    def create_topic(self, name: str) -> None:
        self.call("POST", f"{self.cluster}/topics", {"topic_name": name, "partitions_count": 1})
