"""What the parts of the benchmark share: the source, new targets, clients, and the rows of the table."""

import itertools
import json
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from scale.bulk_client import Connection
from versus.brokers import SERVE, Broker, Kafka, Klamm, fetch_jars, fetch_kafka, wait_for
from versus.measure import output

from . import wire
from .mirror_maker import VERSION, MirrorMaker

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CACHE = ROOT / "target" / "versus-kafka"
# As in Load.java.
PARTITIONS, RECORD_BYTES = 12, 1024
LINK = "bench"


@dataclass(frozen=True)
class Sizes:
    records: int
    rounds: int
    warm_up_seconds: int
    seconds: int
    idle_partitions: int
    idle_groups: int


FULL = Sizes(1_536_000, 3, 15, 20, 5000, 1000)
QUICK = Sizes(24_000, 1, 1, 2, 50, 10)


class Row(NamedTuple):
    measure: str
    link: str
    mirror_maker: str = ""
    ratio: str = ""
    goal: str = ""
    reached: str = ""


def verdict(is_reached: bool) -> str:
    return "yes" if is_reached else "**no**"


@dataclass
class Bench:
    binary: Path
    work: Path
    ports: Iterator[int]
    sizes: Sizes
    source: Kafka
    mirror_maker_lib: Path
    cleanup: ExitStack

    @cached_property
    def mirror_maker(self) -> MirrorMaker:
        worker = MirrorMaker(next(self.ports), self.work, self.mirror_maker_lib, self.source)
        return self.cleanup.enter_context(running(worker))

    @contextmanager
    def target(self) -> Iterator[Klamm]:
        node = Klamm(next(self.ports), self.work, self.binary, SERVE)
        with running(node):
            self.klamm(node, "link", "list")
            yield node

    def command(self, node: Broker, *words: str) -> list[str]:
        return [str(self.binary), *words, "--bootstrap-server", node.address]

    def klamm(self, node: Broker, *words: str) -> Any:
        return json.loads(output(self.command(node, *words, "--output", "json")))

    def link_command(self, target: Broker, topics: str, *options: str) -> list[str]:
        selection = ("--from", self.source.address, "--topics", topics)
        return self.command(target, "link", "create", LINK, *selection, *options)

    def link(self, target: Broker, topics: str, *options: str) -> None:
        output(self.link_command(target, topics, *options))

    def create(self, topic: str) -> str:
        with Connection(self.source.port) as connection:
            connection.create([topic], PARTITIONS, only_on=1)
        wait_until_served(self.source, topic)
        return topic

    def load(self, mode: str, node: Broker, topic: str, *words: object) -> list[str]:
        """The command line of Load.java. The optimizing compiler would take time from the servers."""
        java = ["java", "-XX:TieredStopAtLevel=1", "-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"]
        classes = f"{self.work}:{self.source.lib}/*"
        return [*java, "-cp", classes, "Load", mode, node.address, topic, *map(str, words)]


def wait_until_served(node: Broker, topic: str, partitions: int = PARTITIONS) -> None:
    with Connection(node.port) as connection:
        wait_for(
            lambda: len(wire.ends(connection, topic, partitions)) == partitions,
            f"{node.name} to serve {topic}",
        )


@contextmanager
def running[Server: Broker](server: Server) -> Iterator[Server]:
    try:
        server.format()
        server.start()
        yield server
    finally:
        server.kill(signal.SIGKILL)
        shutil.rmtree(server.data)


@contextmanager
def client(command: list[str], **streams: Any) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, text=True, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def fetch() -> tuple[Path, Path]:
    """The folders with the jars of Kafka and of MirrorMaker."""
    lib = fetch_kafka(ROOT / "benches" / "versus", CACHE)
    name = f"mirror-maker-{VERSION}"
    return lib, fetch_jars(name, HERE / "pom.xml", CACHE / name)


@contextmanager
def started(binary: Path, home: Path, port: int, sizes: Sizes) -> Iterator[Bench]:
    """After a failure, the folder with the servers' output is kept."""
    lib, mirror_maker_lib = fetch()
    work = Path(tempfile.mkdtemp(dir=home, prefix="link-"))
    output(["javac", "-cp", f"{lib}/*", "-proc:none", "-d", str(work), str(HERE / "Load.java")])
    # The port of a killed server can stay in use for a moment, so none is used twice.
    ports = itertools.count(port, 2)
    with ExitStack() as cleanup:
        source = cleanup.enter_context(running(Kafka(next(ports), work, lib)))
        bench = Bench(binary, work, ports, sizes, source, mirror_maker_lib, cleanup)
        # Kafka listens before it accepts topics.
        bench.klamm(source, "topic", "list")
        yield bench
    shutil.rmtree(work)
