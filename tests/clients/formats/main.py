"""Compares klamm's JSON Schema with the official test suite, and its Protobuf with protoc."""

import sys
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "python"))

import json_suite  # noqa: E402
import protoc  # noqa: E402
from suite import Suite  # noqa: E402

json_schema = Suite("json-schema-suite")
for draft in json_suite.DRAFTS:
    json_schema.promise(f"format-{draft}", partial(json_suite.check, draft), "schema-registry")
protobuf = Suite("protoc")
protobuf.promise("format-generated-protos", protoc.generated_files, "schema-registry")
protobuf.promise("format-real-protos", protoc.real_files, "schema-registry")
