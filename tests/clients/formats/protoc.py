"""Registers `.proto` files, plainly and normalized, and compares the results with protoc's.

protoc must read the stored text as it reads the file. Protobuf's library must load the descriptor that the
registry serves, with the same fields and defaults.
"""

import base64
import json
import os
import tempfile
from pathlib import Path

import grpc_tools.protoc
from api import BINARY, Api, Refused
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from proto_generator import OPTIONS, Generator
from suite import unique

PACKAGES = Path(grpc_tools.__file__).parent.parent
WELL_KNOWN = PACKAGES / "grpc_tools" / "_proto"
GENERATED = 150


def generated_files() -> None:
    files = {f"generated{seed}.proto": Generator(seed).text() for seed in range(GENERATED)}
    compare({"options.proto": OPTIONS, **files}, check_defaults)


def real_files() -> None:
    """Those of googleapis-common-protos, or those in the folder PROTOS."""
    root = Path(os.environ.get("PROTOS", PACKAGES))
    paths = sorted((root / "google").rglob("*.proto"))
    assert len(paths) > 50, f"{root} has only {len(paths)} files"
    compare({path.relative_to(root).as_posix(): path.read_text() for path in paths})


def compare(files: dict, check_records=None) -> None:
    expected = compile_files(files)
    pool = pool_of(expected.values())
    for normalize in False, True:
        api, context = Api(), f":.{unique('protoc')}:"
        texts, served, ids = {}, dict(expected), {}
        for path in filter(files.__contains__, expected):
            imports = filter(files.__contains__, expected[path].dependency)
            references = [{"name": it, "subject": it, "version": 1} for it in imports]
            try:
                stored = api.register(
                    context + path, "PROTOBUF", files[path], references, normalize
                )
            except Refused as refusal:
                raise AssertionError(f"{refusal} in {files[path][:3000]!r}") from None
            texts[path], ids[path] = stored["schema"], stored["id"]
            target = f"/schemas/ids/{stored['id']}?subject={context}&format=serialized"
            descriptor = base64.b64decode(api.call("GET", target)["schema"])
            served[path] = descriptor_pb2.FileDescriptorProto.FromString(descriptor)
            served[path].name = path
        api = Api()
        if check_records:
            check_records(api, context, ids, pool)
        compiled, loaded = compile_files(texts), pool_of(served.values())
        for path in files:
            what = f"{path} with normalize={normalize}"
            same(
                meaning(expected[path], pool), meaning(compiled[path], pool), f"the text of {what}"
            )
            shapes = [shape(it.FindFileByName(path)) for it in (pool, loaded)]
            same(*shapes, f"the descriptor of {what}")


def check_defaults(api: Api, context: str, ids: dict, pool) -> None:
    """klamm must decode an empty record with the defaults of protoc."""
    topic = unique("defaults")
    api.create_topic(topic)
    paths = [path for path in ids if path != "options.proto"]
    guids = [api.call("GET", f"/schemas/ids/{ids[it]}?subject={context}")["guid"] for it in paths]
    prefixes = [b"\1" + bytes.fromhex(guid.replace("-", "")) for guid in guids]
    records = [{"value": base64.b64encode(prefix + b"\0").decode()} for prefix in prefixes]
    api.call("POST", f"/topics/{topic}", {"records": records}, BINARY)
    shown = []
    while len(shown) < len(paths):
        page = api.call("GET", f"/topics/{topic}/partitions/0/records?offset={len(shown)}")
        assert page, f"only {len(shown)} records were read"
        shown += page
    for path, record in zip(paths, shown):
        kind = pool.FindFileByName(path).message_types_by_name["Main"]
        empty = message_factory.GetMessageClass(kind)()
        decoded = json_format.ParseDict(record["value"], type(empty)())
        is_proto3 = "late" not in kind.file.extensions_by_name
        for field in kind.fields:
            if field.name.startswith("field_"):
                assert is_proto3 or decoded.HasField(field.name), f"{path} lacks {field.name}"
                values = [repr(getattr(it, field.name)) for it in (empty, decoded)]
                same(*values, f"the default of {field.full_name}")


def compile_files(files: dict) -> dict:
    """The descriptors by path, each after those that it imports."""
    with tempfile.TemporaryDirectory() as folder:
        for path, text in files.items():
            file = Path(folder, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(text.encode())
        out = Path(folder, "descriptors")
        words = ["protoc", f"-I{folder}", f"-I{WELL_KNOWN}", "--include_imports", f"-o{out}"]
        assert grpc_tools.protoc.main([*words, *files]) == 0, "protoc failed; see the suite's log"
        compiled = descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes())
    return {file.name: file for file in compiled.file}


def pool_of(files) -> descriptor_pool.DescriptorPool:
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    return pool


def meaning(file, pool) -> dict:
    """A descriptor with its custom options, and without the order of what has none."""
    kind = pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto")
    parsed = message_factory.GetMessageClass(kind).FromString(file.SerializeToString())
    tree = json_format.MessageToDict(parsed, descriptor_pool=pool)
    tree["dependency"] = sorted(file.dependency)
    tree["publicDependency"] = sorted(file.dependency[at] for at in file.public_dependency)
    tree.pop("weakDependency", None)
    for method in (it for service in tree.get("service", []) for it in service.get("method", [])):
        method.setdefault("options", {})  # protoc adds them for empty braces
    sort_declarations(tree)
    return tree


def sort_declarations(node: dict) -> None:
    for field in node.get("field", []):
        if "oneofIndex" in field:
            field["oneofIndex"] = node["oneofDecl"][field["oneofIndex"]]["name"]
    for enum in node.get("enumType", []):
        enum["default"] = enum["value"][0]["name"]
        enum["names"] = {str(it["number"]): it["name"] for it in reversed(enum["value"])}
    for key in "messageType", "nestedType", "enumType":
        for child in node.get(key, []):
            sort_declarations(child)
    unordered = (
        "field oneofDecl nestedType value extension extensionRange reservedRange reservedName"
    )
    for key in unordered.split():
        node.get(key, []).sort(key=lambda it: json.dumps(it, sort_keys=True))


def shape(file) -> dict:
    """What a reader of records uses, by the full name of each field and enum."""
    found, scopes = {}, list(file.message_types_by_name.values())
    enums = list(file.enum_types_by_name.values())
    for message in scopes:
        scopes += message.nested_types
        enums += message.enum_types
        for field in message.fields:
            kind = field.message_type or field.enum_type
            found[field.full_name] = [
                *(field.number, field.type, kind and kind.full_name, field.json_name),
                *(
                    field.is_repeated,
                    field.is_packed,
                    field.has_presence,
                    repr(field.default_value),
                ),
            ]
    for enum in enums:
        names = {str(it.number): it.name for it in reversed(enum.values)}
        found[enum.full_name] = [enum.values[0].name, names]
    return found


def same(expected, got, what: str) -> None:
    """Compares JSON, in which the sign of a zero counts, and shows where it differs."""
    expected, got = (json.dumps(it, sort_keys=True) for it in (expected, got))
    at = max(len(os.path.commonprefix([expected, got])) - 100, 0)
    assert expected == got, f"{what}: expected {expected[at : at + 250]}, got {got[at : at + 250]}"
