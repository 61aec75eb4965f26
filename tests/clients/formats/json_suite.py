"""Produces each instance of the official JSON Schema test suite, without its optional cases.

klamm must accept exactly the valid ones, except in the groups of `json-differences.txt`.
"""

import json
import os
import subprocess
from pathlib import Path

from api import Api, Refused
from suite import unique

DRAFTS = {
    "draft4": "http://json-schema.org/draft-04/schema#",
    "draft6": "http://json-schema.org/draft-06/schema#",
    "draft7": "http://json-schema.org/draft-07/schema#",
    "draft2019-09": "https://json-schema.org/draft/2019-09/schema",
    "draft2020-12": "https://json-schema.org/draft/2020-12/schema",
}
# How the suite names the files in `remotes`. Nothing is fetched from there.
REMOTE = "http://localhost:1234/"


def check(draft: str) -> None:
    api, topic = Api(), unique(draft)
    api.create_topic(topic)
    suite = Path(os.environ["JSON_SUITE"])
    remotes = register_remotes(api, suite / "remotes", draft, topic)
    differences, cases = set(), 0
    for file in sorted((suite / "tests" / draft).glob("*.json")):
        for number, group in enumerate(json.loads(file.read_text())):
            schema = group["schema"]
            if isinstance(schema, dict):
                schema = {"$schema": DRAFTS[draft], **schema}
            text, subject = json.dumps(schema), f"{topic}-{file.stem}-{number}"
            instances = [case["data"] for case in group["tests"]]
            try:
                found = api.register(subject, "JSON", text, references(text, remotes, topic))
                accepted = produce(api, topic, subject, found["id"], instances)
            except Refused:
                accepted = [None] * len(instances)
            wrong = sum(got != case["valid"] for got, case in zip(accepted, group["tests"]))
            if wrong:
                differences.add(f"{draft} {file.stem} {wrong} {group['description']}")
            cases += len(instances)
    lines = (Path(__file__).parent / "json-differences.txt").read_text().splitlines()
    known = {line for line in lines if line.startswith(f"{draft} ")}
    assert cases > 500, f"the suite has only {cases} cases"
    assert differences == known, (
        f"new differences: {sorted(differences - known)}; gone: {sorted(known - differences)}"
    )


def register_remotes(api: Api, folder: Path, draft: str, topic: str) -> dict:
    """Returns their texts by path. They refer to each other, so each one alone is not valid."""
    remotes = {}
    for file in sorted(folder.rglob("*.json")):
        path = file.relative_to(folder).as_posix()
        if path.startswith(f"{draft}/") or not path.startswith("draft"):
            remotes[path] = file.read_text()
            subject = remote_subject(topic, path)
            api.call("PUT", f"/config/{subject}", {"validateNewSchemas": False})
            api.register(subject, "JSON", remotes[path])
    return remotes


def remote_subject(topic: str, path: str) -> str:
    return f"{topic}-remote-{path.replace('/', '-')}"


def references(text: str, remotes: dict, topic: str) -> list:
    """The remote files whose names the schema mentions, directly or through others."""
    texts, paths = [text] if REMOTE in text else [], []
    for mentioning in texts:
        for path in remotes:
            if path not in paths and path.rpartition("/")[2] in mentioning:
                paths.append(path)
                texts.append(remotes[path])
    return [
        {"name": REMOTE + path, "subject": remote_subject(topic, path), "version": 1}
        for path in paths
    ]


def produce(api: Api, topic: str, subject: str, schema_id: int, instances: list) -> list:
    """Whether each instance is accepted. For the REST proxy null is a tombstone, so the command writes it."""
    values = [{"subject": subject, "schema_id": schema_id, "data": it} for it in instances]
    body = "".join(json.dumps({"value": value}) for value in values)
    receipts = api.text("POST", f"{api.cluster}/topics/{topic}/records", body).splitlines()
    codes = [json.loads(receipt)["error_code"] for receipt in receipts]
    assert len(codes) == len(instances), receipts
    assert all(str(code)[0] in "24" for code in codes), receipts
    return [
        accepts_null(topic, schema_id) if instance is None else code == 200
        for instance, code in zip(instances, codes)
    ]


def accepts_null(topic: str, schema_id: int) -> bool:
    command = [os.environ["BINARY"], "produce", topic, "-b", os.environ["BOOTSTRAP"]]
    command += ["--value-schema-id", str(schema_id)]
    done = subprocess.run(command, input="null\n", capture_output=True, text=True)
    assert done.returncode == 0 or "line 1" in done.stderr, done.stderr
    return done.returncode == 0
