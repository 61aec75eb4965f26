"""`benches/versus-kafka`: starts the servers, measures the rows and writes the page."""

import argparse
import json
import os
import platform
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from . import clusters, failover, far, goals, lifecycle, loads, page, plots, real_server, rows, tls
from .brokers import KAFKA_VERSION, SERVE, Floor, Kafka, Klamm, RabbitMq, Redis, fetch_kafka
from .loads import Server, running
from .measure import Run, in_turn
from .results import Rounds, as_json
from .rows import ROWS, Row, Section

HERE = Path(__file__).resolve().parent
SERVERS = ("kafka", "klamm", "floor", "durable-floor", "redis", "rabbitmq")
RESULTS = "docs/performance/results.json"
# The durability of Kafka's default.
FROM_MEMORY = {"log.flush.policy": "background"}
Settings = dict[str, Any] | None
Keep = Callable[[Row, Rounds], None]


def arguments(doc: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=doc, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--rows", nargs="+", choices=ROWS, metavar="ROW", help=f"only these: {', '.join(ROWS)}")
    add("--without", nargs="+", choices=SERVERS, default=[], help="leave out these servers")
    add(
        "--real-server",
        action="store_true",
        help="the rows with slow volumes and long loads; needs root",
    )
    add("--quick", action="store_true", help="one round of each row")
    add("--profile", default="release", help="the build profile (default: %(default)s)")
    add("--binaries", nargs=2, type=Path, metavar=("KLAMM", "FLOOR"), help="do not build")
    add("--resume", action="store_true", help="continue a whole run that has failed today")
    add("--report", action="store_true", help="only write the page again from the stored results")
    add("--port", type=int, default=19700, help="first of fifty ports (default: %(default)s)")
    return parser.parse_args()


def build(root: Path, target: Path, profile: str) -> tuple[Path, Path]:
    what = ["--profile", profile, "-p", "klamm", "-p", "klamm-floor"]
    subprocess.run(["cargo", "build", "--locked", *what], cwd=root, check=True)
    return target / profile / "klamm", target / profile / "klamm-floor"


def about(run: Run, profile: str) -> dict[str, Any]:
    """What a reader needs to repeat the run."""

    def first(path: str, key: str) -> str:
        with open(path, encoding="utf-8") as lines:
            return next((it.split(":", 1)[1].strip() for it in lines if it.startswith(key)), "")

    java = subprocess.run(["java", "-version"], capture_output=True, text=True, check=True)
    version = json.loads(run.klamm("version", "--output", "json"))
    device = os.stat(run.work).st_dev
    read_ahead = None
    with suppress(OSError):
        bdi = Path(f"/sys/class/bdi/{os.major(device)}:{os.minor(device)}")
        read_ahead = int((bdi / "read_ahead_kb").read_text())
    return {
        "date": time.strftime("%Y-%m-%d"),
        "commit": (version["commit"] or "unknown")[:8] + "+changes" * version["modified"],
        "profile": profile,
        "kafka": KAFKA_VERSION,
        "java": java.stderr.splitlines()[0],
        "kernel": platform.release(),
        "cores": os.cpu_count(),
        "cpu": first("/proc/cpuinfo", "model name"),
        "memory_gib": round(int(first("/proc/meminfo", "MemTotal").split()[0]) / (1 << 20)),
        "read_ahead_kib": read_ahead,
        "seconds": run.seconds,
        "warmup": run.warmup,
    }


def measure_loads(run: Run, chosen: Sequence[Row], all: Mapping[str, Server], keep: Keep) -> None:
    needed = {column.server for row in chosen for column in row.columns}
    with running({name: all[name] for name in all if name in needed}) as servers:
        if "kafka" in servers:
            is_alone = chosen[0] in (*rows.SINGLE, rows.STEADY)
            warming = ROWS["small"] if is_alone else rows.WARM_UP_OF_CLUSTERS
            loads.warm_up(run, warming, servers["kafka"])
        for row in chosen:
            keep(row, loads.measure(run, row, servers))


def measure_all(
    run: Run, args: argparse.Namespace, chosen: Sequence[Row], floor: Path, keep: Keep
) -> None:
    work, port, lib = run.work, args.port, fetch_kafka(HERE, run.work)

    def wanted(servers: dict[str, Any]) -> dict[str, Any]:
        return {name: server for name, server in servers.items() if name not in args.without}

    def alone(of_kafka: Settings = None, of_klamm: Settings = None) -> dict[str, Any]:
        kafka = Kafka(port, work, lib, settings=of_kafka)
        klamm = Klamm(port + 2, work, run.binary, SERVE, settings=of_klamm)
        return wanted({"kafka": kafka, "klamm": klamm})

    others = {
        "floor": Floor(port + 4, work, floor),
        "durable-floor": Floor(port + 6, work, floor, "--durable"),
        "redis": Redis(port + 8, work),
        "rabbitmq": RabbitMq(port + 9, work),
    }
    both = {
        "kafka": clusters.kafka(port + 20, work, lib),
        "klamm": clusters.klamm(port + 30, work, run.binary),
    }
    three = {
        "klamm": clusters.klamm(port + 30, work, run.binary, FROM_MEMORY),
        "floor": clusters.floor(port + 40, work, floor),
    }
    distant = {
        "kafka": far.kafka(port + 20, work, lib),
        "klamm": far.klamm(port + 35, work, run.binary, FROM_MEMORY),
    }
    for table, servers in (
        (rows.SINGLE, alone() | wanted(others)),
        (rows.CLUSTER_DEFAULTS, wanted(both)),
        (rows.CLUSTER, wanted(three)),
        (rows.FAR, wanted(distant)),
    ):
        measure_loads(run, [row for row in chosen if row in table], servers, keep)
    steady = replace(run, seconds=rows.STEADY_SECONDS, rounds=1)
    for row, servers in ((rows.STEADY, alone()), (rows.FAR_STEADY, wanted(distant))):
        measure_loads(steady, [row] * (row in chosen), servers, keep)
    for row, policy in ((rows.TLS, "auto"), (rows.TLS_FROM_MEMORY, "background")):
        if row in chosen:
            keep(row, tls.compare(run, list(alone(None, {"log.flush.policy": policy}).values())))
    own: tuple[tuple[Row, Any, dict[str, Any], int], ...] = (
        (rows.COLD, lifecycle.cold, alone(), run.slow_rounds),
        (rows.START, lifecycle.start, alone(), run.slow_rounds),
        (rows.IDLE, lifecycle.idle, alone(), 1),
        (rows.PARTITIONS, lifecycle.partitions, alone({"log.index.size.max.bytes": 65536}), 1),
        (rows.CLUSTER_IDLE, failover.idle, wanted(both), 1),
        (rows.FAILOVER, failover.kills, wanted(both), 1),
        (rows.SILENCE, failover.silences, wanted(both), 1),
        (rows.ROLLING, failover.restarts, wanted(both), 1),
        (rows.PAGE_TABLES, real_server.page_tables, alone(), 1),
        (rows.COLD_TAILS, real_server.cold_tails, alone(), 1),
        (rows.FROZEN, real_server.frozen_disk, alone(), 1),
        (rows.RECOVERY, real_server.recovery, alone(), 1),
        (rows.SMALL_BATCHES, real_server.small_batches, alone(), 1),
        (rows.IDLE_PARTITIONS, real_server.idle_partitions, alone(), 1),
        # Kafka's heap alone is larger than these nodes.
        (rows.SMALL_NODES, real_server.small_nodes, wanted({"klamm": both["klamm"]}), 1),
    )
    for row, once, servers, rounds in (it for it in own if it[0] in chosen):
        try:
            keep(
                row, in_turn(rounds, {name: partial(once, run, servers[name]) for name in servers})
            )
        finally:
            for server in servers.values():
                server.kill(signal.SIGKILL)


def earlier_part(path: Path, facts: dict[str, Any]) -> tuple[dict[str, Rounds], int]:
    """The rows of an unfinished run, and its minutes."""
    earlier = json.loads(path.read_text(encoding="utf-8")) if path.exists() else {"about": {}}
    minutes = earlier["about"].pop("minutes", 0)
    if earlier["about"] != facts:
        raise SystemExit(f"{path} has no run of this day, commit and machine: leave out --resume")
    return earlier["rows"], minutes


def publish(root: Path) -> None:
    stored = json.loads((root / RESULTS).read_text(encoding="utf-8"))
    facts, measured = stored["about"], stored["rows"]
    plots.draw(measured, root / "docs/performance/ratios.svg")
    page.write(facts, measured, root)
    print("\n".join(goals.verdicts(measured)))


def main(root: Path, work: Path, doc: str) -> None:
    args = arguments(doc)
    if args.report:
        return publish(root)
    klamm, floor = args.binaries or build(root, work.parent, args.profile)
    run = Run(klamm.resolve(), work, rounds=5, slow_rounds=3, seconds=2, warmup=1)
    if args.quick:
        run = replace(run, rounds=1, slow_rounds=1)
    if not (args.quick and args.rows):
        run.check_room()
    # The page has the figures of one whole run, never a mixture.
    is_whole = not (args.rows or args.without or args.quick or args.binaries or args.real_server)
    stored = work / ("whole-results.json" if is_whole else "results.json")
    facts, began = about(run, args.profile), time.monotonic()
    measured: dict[str, Rounds] = {}
    if args.resume:
        measured, minutes = earlier_part(stored, facts)
        began -= 60 * minutes

    def keep(row: Row, rounds: Rounds) -> None:
        measured[row.id] = rounds
        facts["minutes"] = round((time.monotonic() - began) / 60)
        stored.write_text(as_json(facts, measured), encoding="utf-8")
        print(page.table([row], measured), end="\n\n", flush=True)

    whole = [id for id, row in ROWS.items() if (row.section == Section.SERVER) == args.real_server]
    chosen = [ROWS[id] for id in ROWS if id in (args.rows or whole) and id not in measured]
    measure_all(run, args, chosen, floor.resolve(), keep)
    if is_whole:
        shutil.copy(stored, root / RESULTS)
        publish(root)
    else:
        print("\n".join(goals.verdicts(measured)))
