"""Entry point: parses the arguments, starts the brokers, runs the rows and writes the page."""

import argparse
import importlib.util
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import time
import venv
from pathlib import Path

from . import brokers as servers
from . import measure, untuned
from .clusters import clusters
from .rows import (
    CLUSTER_IDLE,
    CLUSTER_ROWS,
    COLD,
    EVERY_ROW,
    FAILOVER,
    IDLE,
    PARTITIONS,
    ROLLING,
    ROWS,
    SILENCE,
    START,
    TLS,
    Settings,
)

HERE = Path(__file__).resolve().parent
# Peak disk usage: warm-up plus five seconds of the fastest row, for two consecutive brokers.
FREE_GIB = 24


def arguments(doc):
    parser = argparse.ArgumentParser(
        description=doc, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--quick",
        action="store_true",
        help="fewer rounds, seconds, partitions and connections",
    )
    parser.add_argument("--rounds", type=int, help="rounds of each row (default: 5)")
    parser.add_argument(
        "--rows",
        help="run only these rows (comma-separated ids); keep the other results",
    )
    parser.add_argument(
        "--brokers",
        default="kafka,klamm,floor",
        help="measure only these brokers (default: %(default)s)",
    )
    parser.add_argument(
        "--report",
        action="store_true",
        help="write the page from the stored results without measuring",
    )
    parser.add_argument("--no-build", action="store_true", help="use the existing release builds")
    parser.add_argument(
        "--klamm", type=Path, help="a klamm binary to measure instead of this tree's"
    )
    parser.add_argument(
        "--klamm-arguments",
        default="serve --config {config}",
        help="arguments for starting klamm; {config}, {port} and {data} are filled in (default: %(default)s)",
    )
    parser.add_argument(
        "--kafka-lib",
        type=Path,
        help="a folder with Kafka's jars instead of fetching them",
    )
    parser.add_argument(
        "--port",
        type=int,
        default=19700,
        help="first of forty ports on 127.0.0.1 (default: %(default)s)",
    )
    parser.add_argument(
        "--docs", type=Path, help="output directory for the page and its plots (default: docs)"
    )
    return parser.parse_args()


def with_requirements(work):
    """Starts again in a virtual environment if a required package is missing."""
    if all(importlib.util.find_spec(name) for name in ("matplotlib", "confluent_kafka")):
        return
    home = work / "venv-2"
    python = home / "bin" / "python"
    if not (home / "complete").exists():
        print("installing matplotlib and confluent-kafka", flush=True)
        venv.create(home, with_pip=True, clear=True)
        subprocess.run(
            [python, "-m", "pip", "install", "-q", "-r", HERE / "requirements.txt"],
            check=True,
        )
        (home / "complete").touch()
    os.execv(python, [str(python), *sys.argv])


def machine():
    """Describes the machine for the results page."""

    def first(path, key):
        with open(path, encoding="utf-8") as lines:
            return next(
                (line.split(":", 1)[1].strip() for line in lines if line.startswith(key)),
                "unknown",
            )

    return {
        "cores": os.cpu_count(),
        "cpu": first("/proc/cpuinfo", "model name"),
        "kernel": platform.release(),
        "memory_gib": round(int(first("/proc/meminfo", "MemTotal").split()[0]) / (1 << 20)),
        "java": subprocess.run(
            ["java", "-version"], capture_output=True, text=True, check=True
        ).stderr.splitlines()[0],
    }


def chosen_rows(names):
    rows = list(EVERY_ROW)
    if not names:
        return rows
    wanted = names.split(",")
    unknown = set(wanted) - {row.id for row in rows}
    if unknown:
        raise SystemExit(
            f"no such row: {', '.join(sorted(unknown))}; there are {', '.join(row.id for row in rows)}"
        )
    return [row for row in rows if row.id in wanted]


def measure_all(rows, brokers, generator, results, keep):
    """Runs the single-broker rows. `keep` saves each result, in case the run is aborted."""
    from . import tls  # pylint: disable=import-outside-toplevel  (it needs confluent-kafka)

    loads = [row for row in rows if row in ROWS]
    real = [broker for broker in brokers if broker.name != "floor"]
    if loads:
        for broker in brokers:
            broker.format()
            broker.start()
        print("warming up", flush=True)
        measure.warm_up(generator, brokers)
        for row in loads:
            print(row.title, flush=True)
            keep(row, measure.compare(generator, row, brokers, results))
        for broker in brokers:
            broker.kill()
    for row, run_row in (
        (COLD, measure.cold),
        (TLS, tls.compare),
        (IDLE, measure.idle),
        (START, measure.starts),
        (PARTITIONS, measure.partitions),
    ):
        if row in rows:
            print(row.title, flush=True)
            keep(row, run_row(generator, real))


def measure_clusters(rows, both, lib, generator, results, keep):
    """The rows of clusters with three nodes."""
    from . import failover  # pylint: disable=import-outside-toplevel  (it needs confluent-kafka)

    loads = [row for row in rows if row in CLUSTER_ROWS]
    if loads:
        for cluster in both:
            cluster.format()
            cluster.start()
        print("warming up the clusters", flush=True)
        measure.warm_up(generator, both, "--replication-factor 3")
        measure.warm_up_until_steady(generator, CLUSTER_ROWS[0], both)
        for row in loads:
            print(row.title, flush=True)
            keep(row, measure.compare(generator, row, both, results))
        for cluster in both:
            cluster.kill(signal.SIGKILL)
    for row, run_row in (
        (CLUSTER_IDLE, failover.idle),
        (FAILOVER, failover.kills),
        (SILENCE, failover.silences),
        (ROLLING, failover.restarts),
    ):
        if row in rows:
            print(row.title, flush=True)
            keep(row, run_row(generator, both, lib))


def as_json(state):
    """Formats the results with one line per row, so that rerunning a row changes one line.

    Floats are rounded to five digits, which is finer than the measurement noise.
    """

    def rounded(value):
        if isinstance(value, dict):
            return {key: rounded(inner) for key, inner in value.items()}
        if isinstance(value, list):
            return [rounded(inner) for inner in value]
        return float(f"{value:.5g}") if isinstance(value, float) else value

    head = json.dumps(
        {key: value for key, value in state.items() if key != "rows"},
        indent=1,
        ensure_ascii=False,
    )
    rows = [
        f" {json.dumps(id)}: {json.dumps(rounded(row), ensure_ascii=False, separators=(',', ':'))}"
        for id, row in state["rows"].items()
    ]
    return head[:-2] + ',\n "rows": {\n' + ",\n".join(rows) + "\n }\n}\n"


def run(root, doc):
    args = arguments(doc)
    work = Path(os.environ.get("CARGO_TARGET_DIR", root / "target")) / "versus-kafka"
    work.mkdir(parents=True, exist_ok=True)
    free = shutil.disk_usage(work).free >> 30
    if free < FREE_GIB and not args.report:
        raise SystemExit(
            f"{work} has {free} GiB free, and a run writes up to {FREE_GIB} GiB at a time: make room, or set CARGO_TARGET_DIR"
        )
    with_requirements(work)
    from . import page, plots  # pylint: disable=import-outside-toplevel  (they need matplotlib)

    docs = args.docs or root / "docs"
    folder = docs / "performance"
    folder.mkdir(parents=True, exist_ok=True)
    stored = folder / "results.json"
    if args.report and not stored.exists():
        raise SystemExit(f"no results in {stored} yet")
    state = json.loads(stored.read_text(encoding="utf-8")) if stored.exists() else {"rows": {}}
    settings = Settings.quickly() if args.quick else Settings()
    settings.rounds = args.rounds or settings.rounds
    if not args.report:
        rows = chosen_rows(args.rows)
        klamm, floor = servers.build(root) if not args.no_build else servers.built(root)
        lib = args.kafka_lib or servers.fetch_kafka(HERE, work)
        everyone = [
            servers.Kafka(args.port, work, lib),
            servers.Klamm(args.port + 5, work, args.klamm or klamm, args.klamm_arguments.split()),
            servers.Floor(args.port + 10, work, floor),
        ]
        brokers = [broker for broker in everyone if broker.name in args.brokers.split(",")]
        if not args.rows:
            state = {"rows": {}}
        for kept in state["rows"].values():
            kept.setdefault("kafka_version", state["kafka"])
        state |= {
            "machine": machine(),
            "quick": args.quick,
            "seconds": settings.seconds,
            "warmup": settings.warmup,
        }

        both = [
            cluster
            for cluster in clusters(args.port + 20, work, lib, args.klamm or klamm)
            if cluster.name in args.brokers.split(",")
        ]

        def keep(row, result):
            state["rows"][row.id] = result | {
                "date": time.strftime("%Y-%m-%d"),
                "kafka_version": servers.KAFKA_VERSION,
            }
            # Rows that were not measured again may come from an older Kafka.
            versions = {it["kafka_version"] for it in state["rows"].values()}
            state["kafka"] = " or ".join(sorted(versions))
            stored.write_text(as_json(state), encoding="utf-8")

        try:
            generator = measure.Generator(klamm, settings)
            measure_all(rows, brokers, generator, state["rows"], keep)
            real = [broker for broker in brokers if broker.name != "floor"]
            untuned.compare(generator, rows, real, lib, keep)
            measure_clusters(rows, both, lib, generator, state["rows"], keep)
        finally:
            for broker in (*brokers, *both):
                broker.kill()
    state = page.credible(state)
    plots.draw_all(state, folder)
    verdict = page.write(state, docs / "performance.md")
    print(verdict.text)
    return 1 if verdict.missed else 0
