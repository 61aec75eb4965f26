"""What restore points cost, and what a year of uploads costs."""

import statistics
import struct
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

from links.bench import Row, verdict, wait_until_served
from scale.bulk_client import Connection, array, batch, check, int32, produce_request, string
from versus.brokers import Broker, wait_for
from versus.measure import calm_down

from .bench import Bench, create, read, record_bytes
from .limits import QUICK_RETENTION, at_most
from .slow_store import SlowStore

FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, END_TXN = 10, 22, 24, 26
RUN_BACKUP = 10_032
CONCURRENT_TRANSACTIONS = 51
WEEK, YEAR = 7 * 24, 365 * 24
# A manifest grows with each upload, and shrinks when a page is full.
PERIOD = 64


def backup_now(connection: Connection) -> None:
    """As `klamm backup now`, without the start of a process."""
    ticket = bytes(16)
    while True:
        # The tagged fields of the header, the action, the ticket, no time, and the last fields.
        reader = connection.ask(RUN_BACKUP, 0, b"\0\0" + ticket + b"\xff\0\0")
        error, _, ticket, _, has_outcome = struct.unpack_from(">xhb16sqb", reader.data)
        check(error, "take a restore point")
        if has_outcome > 0:
            return
        time.sleep(0.002)


class Repeated(threading.Thread):
    """Repeats a request, which returns its duration."""

    def __init__(self, request: Callable[[], float]) -> None:
        super().__init__(daemon=True)
        self.request, self.slowest, self.is_over = request, 0.0, False
        self.start()

    def run(self) -> None:
        while not self.is_over:
            seconds = self.request()
            self.slowest = max(self.slowest, seconds)
            time.sleep(0.001)

    def slowest_ms_during(self, work: Callable[[], None]) -> float:
        self.slowest = 0.0
        work()
        if not self.is_alive():
            raise SystemExit("a client has failed")
        return self.slowest * 1000


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def committer(node: Broker, stack: ExitStack) -> Callable[[], float]:
    """Commits transactions with the three partitions of t."""
    name = string("bench")

    def connect() -> tuple[Connection, bytes] | None:
        with Connection(node.port) as first:
            reader = first.ask(FIND_COORDINATOR, 1, name + b"\1")
        (_, error), _, _, _ = (
            reader.take(">ih"),
            reader.string(),
            reader.take(">i"),
            reader.string(),
        )
        if error:
            return None
        coordinator = stack.enter_context(Connection(reader.take(">i")[0]))
        reader = coordinator.ask(INIT_PRODUCER_ID, 0, name + int32(60_000))
        return None if reader.take(">ih")[1] else (coordinator, reader.data[reader.at :])

    found: list[tuple[Connection, bytes]] = []

    def has_connected() -> bool:
        found.extend(filter(None, [connect()]))
        return bool(found)

    wait_for(has_connected, "the coordinator")
    coordinator, producer = found[0]
    add = name + producer + array([string("t") + array(map(int32, range(3)))])

    def commit() -> float:
        error = CONCURRENT_TRANSACTIONS
        while error == CONCURRENT_TRANSACTIONS:
            (error,) = struct.unpack(">h", coordinator.ask(ADD_PARTITIONS_TO_TXN, 0, add).data[-2:])
        check(error, "add partitions")
        ending = name + producer + b"\1"
        return timed(lambda: check(coordinator.ask(END_TXN, 1, ending).take(">ih")[1], "commit"))

    return commit


def delays(bench: Bench) -> Iterator[Row]:
    with bench.directory() as bucket, ExitStack() as stack:
        settings: dict[str, object] = {"remote.log.storage.url": f"file://{bucket}"}
        first = stack.enter_context(bench.node(settings))
        for _ in range(2):
            stack.enter_context(bench.node(settings, "--join", first.address))
        control = stack.enter_context(Connection(first.port))
        control.create(["t"], 3)
        wait_for(lambda: control.metadata(["t"]).partitions["t", 0].in_sync == 3, "the replicas")
        metadata = control.metadata(["t"])
        leader = metadata.ports[metadata.partitions["t", 0].leader]
        writer = stack.enter_context(Connection(leader))
        request = produce_request([("t", 0)], batch(1, 100))
        requests = {
            "commit": committer(first, stack),
            "other write": lambda: timed(lambda: writer.produce(request)),
        }
        calm_down()
        for name, send in requests.items():
            client, during, without = Repeated(send), [], []
            for _ in range(bench.size(48)):
                began = time.monotonic()
                during.append(client.slowest_ms_during(lambda: backup_now(control)))
                seconds = time.monotonic() - began
                without.append(client.slowest_ms_during(lambda: time.sleep(seconds)))  # noqa: B023
            client.is_over = True
            client.join()
            usual, delayed = statistics.median(without), statistics.median(during)
            row = Row(
                f"the slowest {name} during a restore point of three nodes, median (most)",
                f"{delayed:.1f} ms ({max(during):.1f})",
                f"{usual:.1f} ms ({max(without):.1f}) without one",
                f"{delayed / usual:.2f}",
            )
            if name == "commit":
                row = row._replace(goal="≤ 100 ms", reached=verdict(max(during) <= 100))
            yield row


def many_partitions(bench: Bench) -> Iterator[Row]:
    count = bench.size(1000)
    with SlowStore() as store, bench.node(store.settings()) as node:
        create(node, "t", count, {})
        request = produce_request((("t", it) for it in range(count)), batch(1, 100))
        with Connection(node.port) as connection:
            for _ in range(2):
                connection.produce(request)
                seconds = timed(lambda: bench.klamm(node, "backup", "now"))
    yield at_most(
        f"`backup now` with new records in {count:,} partitions, slow store", seconds, 10, "s"
    )


def fetched_bytes(listener: str) -> float:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    lines = direct.open(f"http://{listener}/metrics").read().decode().splitlines()
    return next(
        float(it.split()[-1])
        for it in lines
        if it.startswith("kafka_") and "remotefetchbytes" in it
    )


def manifest_bytes(bucket: Path, seen: set[str]) -> int:
    """Of the manifests and pages that are new."""
    new = [it for it in bucket.glob("*/0/*.[mp]a*") if it.name not in seen]
    seen.update(it.name for it in new)
    return sum(it.stat().st_size for it in new)


def year(bench: Bench) -> Iterator[Row]:
    found = []
    with bench.directory() as bucket:
        settings = {"remote.log.storage.url": f"file://{bucket}", "remote.log.delete.delay.ms": 0}
        listener = settings["http.listener"] = f"127.0.0.1:{next(bench.ports)}"
        with bench.node(settings | QUICK_RETENTION) as node:
            create(node, "t", 1, {"local.retention.ms": "1", "retention.ms": "-1"})
            request, done = produce_request([("t", 0)], batch(16, 1)), 0
            for uploads in (WEEK, bench.size(YEAR)):
                seen: set[str] = set()
                written = 0
                with Connection(node.port) as connection:
                    for left in reversed(range(uploads - done)):
                        connection.produce(request)
                        backup_now(connection)
                        if left <= PERIOD:
                            new = manifest_bytes(bucket, seen)
                            written += new if left < PERIOD else 0
                done = uploads
                wait_for(lambda: record_bytes(node.data / "t-0") == 0, "the local retention")
                # The cache forgets what it has not needed for 30 seconds.
                time.sleep(bench.size(32))
                wait_until_served(node, "t", 1)
                before = fetched_bytes(listener)
                read(node, "t", [160], 161)
                found.append((written / PERIOD, fetched_bytes(listener) - before))
    for at, what in enumerate(
        ["manifests that an upload writes", "bytes that the read of an old record takes"]
    ):
        week, whole = found[0][at], found[1][at]
        goal = {"goal": "≤ 2", "reached": verdict(whole <= 2 * week)}
        yield Row(
            f"{what}, after {done:,} uploads",
            f"{whole:,.0f} B",
            f"{week:,.0f} B after {WEEK}",
            f"{whole / week:.2f}",
            **goal,
        )


def idle_partitions(bench: Bench) -> Iterator[Row]:
    count, seconds = bench.size(3000), bench.size(128)
    with (
        bench.directory() as bucket,
        bench.node({"remote.log.storage.url": f"file://{bucket}"}) as node,
    ):
        create(node, "t", count, {})
        with Connection(node.port) as connection:
            connection.produce(produce_request((("t", it) for it in range(count)), batch(1, 100)))
        bench.klamm(node, "backup", "now")
        # The first checkpoints and flushes are no idle work.
        time.sleep(bench.size(80))
        before = node.cpu_seconds()
        time.sleep(seconds)
        share = (node.cpu_seconds() - before) / seconds
    measure = f"{count:,} idle partitions with a bucket"
    yield Row(measure, f"{share:.2%} of a core", goal="≤ 0.5 %", reached=verdict(share <= 0.005))


PARTS = {"delays": delays, "now": many_partitions, "year": year, "quiet": idle_partitions}
