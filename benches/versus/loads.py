"""Runs the tool of a row against running servers."""

import json
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from .brokers import Broker, fetch_kafka, wait_for
from .clusters import Cluster
from .measure import Run, in_turn
from .results import Figures, Rounds, number
from .rows import KAFKA, ROUND_TRIP_MS, Column, Figure, Row, Tool

HERE = Path(__file__).resolve().parent
Server = Broker | Cluster
# A JVM is warm when two rounds in a row are not this much faster than all earlier ones.
STILL_FASTER = 1.05
MOST_WARM_UPS = 12
# In seconds, for one of them.
LONGEST_WARM_UP = 8
# What the JVM of the tools has run.
WARM_LOADS: set[tuple[Tool, str]] = set()


@contextmanager
def running(servers: Mapping[str, Server]) -> Iterator[Mapping[str, Server]]:
    """Starts the servers without data."""
    try:
        for server in servers.values():
            server.format()
            server.start()
        yield servers
    finally:
        for server in servers.values():
            server.kill(signal.SIGKILL)


@contextmanager
def topic(run: Run, server: Server, partitions: str, replicas: str, *options: str) -> Iterator[str]:
    name, where = f"perf-{time.time_ns()}", ["--bootstrap-server", server.address]
    shape = ["--partitions", partitions, "--replication-factor", replicas]
    shape += ["--config", "min.insync.replicas=2"] if int(replicas) > 1 else []
    run.klamm("topic", "create", name, *shape, *options, *where)
    ask = [str(run.binary), "consume", name, "--exit-at-end", *where]
    wait_for(
        lambda: subprocess.run(ask, capture_output=True, check=False).returncode == 0,
        f"all partitions of {name} to answer",
    )
    yield name
    run.klamm("topic", "delete", name, "--yes", *where)
    # The trash would fill the disk. This fails for Kafka, and for releases of klamm without a trash.
    erase = [str(run.binary), "topic", "delete", name, "--deleted", "--permanent", *where]
    subprocess.run(erase, stdin=subprocess.DEVNULL, capture_output=True, check=False)


@cache
def warm_tools(work: Path) -> subprocess.Popen[str]:
    """The JVM of all tools, with the heap of their script. It ends with this process."""
    java = ["java", "-Xmx512m", "-cp", f"{fetch_kafka(HERE, work)}/*", str(HERE / "WarmTools.java")]
    pipe = subprocess.PIPE
    return subprocess.Popen(java, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True)


def kafka_tool(
    run: Run, server: Server, name: str, records: str, *options: str
) -> tuple[str, Figures]:
    """What the tool prints, and the processor time of the server."""
    java = warm_tools(run.work)
    assert java.stdin and java.stdout
    common = ["--bootstrap-server", server.address, "--num-records", records]
    before = server.cpu_seconds()
    print(f"org.apache.kafka.tools.{name}", *common, *options, file=java.stdin, flush=True)
    printed = ""
    while (line := java.stdout.readline()) != "done\n":
        if not line:
            raise SystemExit(f"{name} failed on {server.name}:\n{printed}")
        printed += line
    return printed, {"cpu_us_per_record": (server.cpu_seconds() - before) * 1e6 / int(records)}


def producer_perf_test(run: Run, load: str, column: Column, server: Server) -> Figures:
    partitions, replicas, size, records = load.split()
    with topic(run, server, partitions, replicas, *column.options.split()) as name:
        options = ["--topic", name, "--record-size", size, "--throughput", "-1"]
        printed, cpu = kafka_tool(run, server, "ProducerPerformance", records, *options)
    rate, p99 = re.findall(r"([\d.]+) records/sec.* (\d+) ms 99th", printed)[-1]
    return {"records_per_second": float(rate), "p99_ms": float(p99)} | cpu


def consumer_perf_test(run: Run, load: str, server: Server) -> Figures:
    """The rate does not count the time to join the group, for which Kafka waits three seconds."""
    partitions, records = load.split()
    with topic(run, server, partitions, "1") as name:
        # Batches of the size that the Java producer makes.
        fill = f"produce --topic {name} --records 15 --record-size 1KiB --rate 25000"
        seconds = round(int(records) / 15 / 25000 + 0.2, 1)
        replace(run, seconds=seconds, warmup=0).bench(fill, server.address)
        printed, cpu = kafka_tool(run, server, "ConsumerPerformance", records, "--topic", name)
    result = dict(zip(*(line.split(", ") for line in printed.splitlines()[-2:])))
    if int(result["data.consumed.in.nMsg"]) < int(records):
        raise SystemExit(f"{server.name} returned too few records:\n{printed}")
    return {"records_per_second": float(result["fetch.nMsg.sec"])} | cpu


@cache
def go_program(work: Path) -> Path:
    subprocess.run(["go", "build", "-o", work / "clients"], cwd=HERE / "clients", check=True)
    return work / "clients"


def go_clients(run: Run, load: str, server: Server) -> Figures:
    name, clients = load.split()
    where = [server.name, server.address]
    command = [str(go_program(run.work)), name, *where, clients, str(run.seconds)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        process.stdout.readline()
        before = server.cpu_seconds()
        line = process.stdout.readline()
        cpu = server.cpu_seconds() - before
    if process.returncode:
        raise SystemExit(f"the load {name} failed on {server.name}")
    figures = json.loads(line)
    if "records" in figures:
        figures["cpu_us_per_record"] = cpu * 1e6 / figures["records"]
    return figures


def once(run: Run, row: Row, column: Column, server: Server) -> Figures:
    match row.tool:
        case Tool.PRODUCER:
            return producer_perf_test(run, row.load, column, server)
        case Tool.CONSUMER:
            return consumer_perf_test(run, row.load, server)
        case Tool.GO:
            figures = go_clients(run, row.load, server)
            return figures | round_trips(row, figures)
    figures = run.bench(f"{row.load} {column.options}", server.address)
    kept = ("cpu_us_per_request", *(figure.key for figure in row.figures))
    return {key: figures[key] for key in kept if key in figures} | round_trips(row, figures)


def round_trips(row: Row, figures: Figures) -> Figures:
    """The latencies that a row wants in round trips between its nodes."""
    converted: Figures = {}
    for figure in row.figures:
        percentile, _, unit = figure.key.partition("_")
        if unit == "round_trips":
            ms = figures.get(f"{percentile}_ms") or figures[f"{percentile}_us"] / 1000
            converted[figure.key] = ms / ROUND_TRIP_MS
    return converted


def repeat_until_warm(what: str, load: Callable[[], Figures], figure: Figure) -> None:
    """Repeats a load while a JVM still makes it faster."""
    rates = [0.0, 0.0]
    for _ in range(MOST_WARM_UPS):
        rates.append(load()[figure.key])
        print(f"  warming up {what}: {number(rates[-1])} {figure.unit}", flush=True)
        if max(rates[-2:]) < STILL_FASTER * max(rates[:-2]):
            return


def warm_up(run: Run, row: Row, kafka: Server) -> None:
    column = next(column for column in row.columns if column.name == KAFKA.name)
    longer = replace(run, seconds=min(4 * run.seconds, LONGEST_WARM_UP))
    repeat_until_warm("Kafka", partial(once, longer, row, column, kafka), row.figures[0])


def measure(run: Run, row: Row, servers: Mapping[str, Server]) -> Rounds:
    """Leaves out the columns whose servers do not run."""
    columns = {
        column.name: partial(once, run, row, column, servers[column.server])
        for column in row.columns
        if column.server in servers
    }
    if row.tool in (Tool.PRODUCER, Tool.CONSUMER) and (row.tool, row.load) not in WARM_LOADS:
        WARM_LOADS.add((row.tool, row.load))
        repeat_until_warm(row.tool.value, next(iter(columns.values())), row.figures[0])
    elif KAFKA.name in columns:
        # Each load has paths of its own for the JVM to compile.
        kafka = next(it for it in row.columns if it.name == KAFKA.name)
        once(
            replace(run, seconds=min(run.seconds, LONGEST_WARM_UP)),
            row,
            kafka,
            servers[kafka.server],
        )
    return in_turn(run.slow_rounds if row.is_slow else run.rounds, columns)
