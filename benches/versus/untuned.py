"""The comparisons that a new user makes: brokers with their default settings, Kafka's own tool, and real clients."""

import json
import mmap
import os
import re
import statistics
import subprocess
import time
import urllib.request
from functools import partial
from pathlib import Path

from . import measure
from .brokers import Klamm, RabbitMq, Redis, usage
from .rows import CLIENT_ROWS, DEFAULT_ROWS, PERF_TEST_ROWS

HERE = Path(__file__).resolve().parent
# 4 connections with 5 requests each, as in `DEFAULT_ROWS`.
REQUESTS_IN_FLIGHT = 20


def http_address(klamm):
    return f"127.0.0.1:{klamm.port + 1}"


def allocated_kib(klamm):
    """The memory that klamm's data structures use at this moment."""
    with urllib.request.urlopen(f"http://{http_address(klamm)}/metrics") as response:
        metrics = response.read().decode()
    return float(re.findall(r'klamm_allocator_bytes\{kind="allocated"\} (\S+)', metrics)[0]) / 1024


def with_defaults(broker):
    if broker.name != "klamm":
        return broker
    settings = {"log.flush.policy": "auto", "http.listener": http_address(broker)}
    return Klamm(broker.port, broker.work, broker.binary, broker.arguments, settings=settings)


def disk_limit(work):
    """The disk's limit if each sync acknowledges all requests in flight, at no other cost."""
    path, block, times = work / "syncs", mmap.mmap(-1, 4096), []
    path.write_bytes(bytes(1000 * len(block)))
    os.sync()
    file = os.open(path, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
    for _ in range(1000):
        begin = time.perf_counter()
        os.write(file, block)
        times.append(time.perf_counter() - begin)
    os.close(file)
    path.unlink()
    return {
        "requests_per_second": REQUESTS_IN_FLIGHT / statistics.mean(times),
        "p50_us": statistics.median(times) * 1e6,
    }


def perf_test(generator, lib, row, broker):
    """One run of `kafka-producer-perf-test`."""
    partitions, size, records = row.command.split()
    where = ["--bootstrap-server", broker.address]
    topic = f"perf-{time.time_ns()}"

    def run(*command):
        return subprocess.run([*command, *where], check=True, capture_output=True, text=True).stdout

    run(generator.binary, "topic", "create", topic, "--partitions", partitions)
    tool = ["java", "-Xmx512m", "-cp", f"{lib}/*", "org.apache.kafka.tools.ProducerPerformance"]
    load = ["--num-records", records, "--record-size", size, "--throughput", "-1"]
    printed = run(*tool, "--topic", topic, *load)
    run(generator.binary, "topic", "delete", topic, "--yes")
    rate, p99 = re.findall(r"([\d.]+) records/sec.* (\d+) ms 99th", printed)[-1]
    return {"records_per_second": float(rate), "p99_ms": float(p99)}


def real_clients(generator, row, broker):
    """One run of the program in `clients/`."""
    program = broker.work / "clients"
    subprocess.run(["go", "build", "-o", program], cwd=HERE / "clients", check=True)
    load, clients = row.command.split()
    command = [program, load, broker.name, broker.address, clients, str(generator.settings.seconds)]
    weighs_members = load == "settle" and broker.name == "klamm"
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        allocated = allocated_kib(broker) if weighs_members else 0
        process.stdout.readline()
        before = usage(broker.pid)
        line = process.stdout.readline()
        cpu, mib = (now - then for now, then in zip(usage(broker.pid), before))
    if process.returncode:
        raise SystemExit(f"the load {load} failed on {broker.name}")
    figures = json.loads(line)
    if "records" in figures:
        figures["cpu_us_per_record"] = cpu * 1e6 / figures["records"]
    if weighs_members:
        figures["kib_per_member"] = mib * 1024 / figures["members"]
        figures["allocated_kib_per_member"] = (allocated_kib(broker) - allocated) / figures[
            "members"
        ]
    return figures


def in_turn(generator, row, brokers, run):
    rounds = {broker.name: [] for broker in brokers if broker.name in row.brokers}
    for _ in range(generator.settings.slow_rounds):
        for broker in brokers:
            if broker.name in rounds:
                os.sync()
                rounds[broker.name].append(run(row, broker))
    return {"title": row.title, **{name: measure.summary(of) for name, of in rounds.items()}}


def compare(generator, rows, brokers, lib, keep):
    """Measures those of `rows` that use default settings."""
    rows = [row for row in rows if row in (*DEFAULT_ROWS, *PERF_TEST_ROWS, *CLIENT_ROWS)]
    if not rows:
        return
    brokers = [with_defaults(broker) for broker in brokers]
    work, port = brokers[0].work, brokers[0].port
    others = [Redis(port + 12, work), RabbitMq(port + 13, work)]
    everyone = brokers + [one for one in others if any(one.name in row.brokers for row in rows)]
    try:
        for broker in everyone:
            broker.format()
            broker.start()
        measure.warm_up(generator, brokers)
        # Warm up Kafka's JIT compiler for share groups.
        for row in (row for row in rows if row.id.startswith("queue")):
            real_clients(generator, row, brokers[0])
        # The first run also creates topics. Their memory must not count as that of the members.
        for row in (row for row in rows if row.id == "settle"):
            for broker in brokers:
                real_clients(generator, row, broker)
        for row in rows:
            print(row.title, flush=True)
            if row in DEFAULT_ROWS:
                result = measure.compare(generator, row, brokers, {})
                result["disk"] = measure.summary([disk_limit(work) for _ in range(3)])
            elif row in PERF_TEST_ROWS:
                result = in_turn(generator, row, brokers, partial(perf_test, generator, lib))
            else:
                result = in_turn(generator, row, everyone, partial(real_clients, generator))
            keep(row, result)
    finally:
        for broker in everyone:
            broker.kill()
