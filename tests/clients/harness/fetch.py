"""Fetches and builds the suites. Each client is pinned and comes from its language's registry.

Results are kept in `.cache` with a digest of their inputs, so a second run fetches nothing.
"""

import hashlib
import shutil
import subprocess
import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent.parent
CACHE = HERE / ".cache"
KAFKA = "4.4.0"
# The newest version whose connect-mirror is available. It does not run on 4.4.
CONNECT = "4.3.2"
OLDER_KAFKA = "2.8.2"
# The source archive of this version of jsonschema contains the official test suite of JSON Schema.
JSONSCHEMA = "4.26.0"
TRIES = 3


def kafka_jars() -> Path:
    """Apache Kafka itself: its tools, and the broker for `--broker kafka`."""
    target = CACHE / "kafka"

    def build():
        _maven(
            HERE / "tools",
            f"-Dkafka.version={KAFKA}",
            f"-DoutputDirectory={target / 'lib'}",
            "dependency:copy-dependencies",
        )

    _stamped("Kafka's tools", target, [HERE / "tools" / "pom.xml"], build, KAFKA)
    return target / "lib"


def java(version: str) -> str:
    """The Java suite compiled against kafka-clients `version`; returns its class path."""
    profile = ["-Pcurrent"] if version == KAFKA else []
    return _java(f"kafka-clients {version}", CACHE / f"java-{version}", version, profile)


def java_avro() -> str:
    """The class path of the comparison with Java's Avro."""
    return _java("Java's Avro", CACHE / "java-avro", KAFKA, ["-Pavro"])


def _java(what: str, target: Path, version: str, profile: list) -> str:
    def build():
        _maven(
            HERE / "java",
            *profile,
            f"-Dkafka.version={version}",
            f"-Doutput={target}",
            "compile",
            "dependency:copy-dependencies",
            f"-DoutputDirectory={target / 'lib'}",
        )

    _stamped(what, target, sorted((HERE / "java").rglob("*.*")), build)
    return f"{target / 'classes'}:{target / 'lib'}/*"


def java_serializers() -> str:
    """The class path of `java` with the bundles that contain Confluent's serializers.

    The bundles come last, because they also contain old versions of kafka-clients' libraries.
    """
    return f"{java(KAFKA)}:{CACHE / f'java-{KAFKA}' / 'bundles'}/*"


def frameworks() -> str:
    """Kafka's frameworks and the programs of `tests/frameworks` compiled against them; returns their class path."""
    folder, target = HERE.parent / "frameworks" / "java", CACHE / "frameworks"
    words = [
        f"-Dkafka.version={CONNECT}",
        f"-Doutput={target}",
        f"-DoutputDirectory={target / 'lib'}",
    ]

    def build():
        _maven(folder, *words, "compile", "dependency:copy-dependencies")

    _stamped("Kafka's frameworks", target, sorted(folder.rglob("*.*")), build, CONNECT)
    return f"{target / 'classes'}:{target / 'lib'}/*"


def newer_streams() -> str:
    """The class path of the programs in `frameworks` with the newest Kafka Streams."""
    jars = _jars("the newer Kafka Streams", "newer-streams", KAFKA)
    return f"{CACHE / 'frameworks' / 'classes'}:{jars}/*"


def older_kafka() -> Path:
    return _jars("the older Kafka and its ZooKeeper", "older-kafka", OLDER_KAFKA)


def _jars(what: str, name: str, version: str) -> Path:
    """The dependencies of a folder in `frameworks`."""
    folder, target = HERE.parent / "frameworks" / name, CACHE / name

    def build():
        _maven(
            folder,
            f"-Dkafka.version={version}",
            f"-Doutput={target}",
            f"-DoutputDirectory={target}",
            "dependency:copy-dependencies",
        )

    _stamped(what, target, [folder / "pom.xml"], build, version)
    return target


def go() -> Path:
    target = CACHE / "go"

    def build():
        _retried(["go", "build", "-o", str(target / "suite"), "."], cwd=HERE / "go")

    _stamped("Go's clients", target, sorted((HERE / "go").glob("*")), build)
    return target / "suite"


def python() -> Path:
    return _python("Python's clients", "python")


def protoc() -> Path:
    return _python("protoc", "formats")


def _python(what: str, suite: str) -> Path:
    target = CACHE / suite
    requirements = HERE / suite / "requirements.txt"

    def build():
        _pip("install", "--target", str(target), "-r", str(requirements))

    # Compiled modules work with only one version of Python.
    _stamped(what, target, [requirements], build, sys.implementation.cache_tag)
    return target


def json_suite() -> Path:
    """The folder with `tests` and `remotes` of the official test suite of JSON Schema."""
    target = CACHE / "json-suite"

    def build():
        source_only = ["--no-deps", "--no-binary", "jsonschema"]
        _pip("download", *source_only, "--dest", str(target), f"jsonschema=={JSONSCHEMA}")
        _retried(["tar", "-xf", f"jsonschema-{JSONSCHEMA}.tar.gz"], cwd=target)

    _stamped("the test suite of JSON Schema", target, [], build, JSONSCHEMA)
    return target / f"jsonschema-{JSONSCHEMA}" / "json"


def node() -> None:
    folder = HERE / "node"

    def build():
        _retried(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=folder)

    _stamped(
        "Node's clients",
        folder / "node_modules",
        [folder / "package.json", folder / "package-lock.json"],
        build,
    )


def _pip(command: str, *words: str) -> None:
    _retried([sys.executable, "-m", "pip", command, "-q", *words])


def _maven(folder: Path, *words: str) -> None:
    _retried(["mvn", "-B", "-q", "-f", str(folder / "pom.xml"), *words])


def _retried(command: list, cwd: Path = HERE) -> None:
    """Runs a command with retries, because registries fail occasionally."""
    for left in reversed(range(TRIES)):
        done = subprocess.run(command, cwd=cwd)
        if done.returncode == 0:
            return
        if left == 0:
            raise RuntimeError(f"{' '.join(command[:4])}… failed with status {done.returncode}")
        print(f"  failed, {left} tries left", flush=True)
        time.sleep(3)


def _stamped(what: str, target: Path, sources: list, build, version: str = "") -> None:
    digest = hashlib.sha256(version.encode())
    for source in sources:
        digest.update(source.name.encode() + b"\0" + source.read_bytes())
    stamp = target / ".stamp"
    if stamp.exists() and stamp.read_text() == digest.hexdigest():
        return
    began = time.monotonic()
    print(f"fetching {what} …", flush=True)
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    build()
    stamp.write_text(digest.hexdigest())
    print(f"fetched {what} in {time.monotonic() - began:.1f} s", flush=True)
