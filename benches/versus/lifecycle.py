"""Rows that start and stop a single node themselves."""

import os
import signal
import subprocess
import time
from pathlib import Path

from .brokers import Broker
from .measure import Run
from .results import Figures

PREFIX = "bench-partitions"
PARTITIONS = 10_000
COLD_MIB = 1024


def start_once(run: Run, broker: Broker, options: str = "") -> Figures:
    tail = ["--log", str(broker.log), "--", *broker.command()]
    return run.bench(f"start {options}", broker.address, tail)


def start(run: Run, broker: Broker) -> Figures:
    broker.format()
    return start_once(run, broker)


def idle(run: Run, broker: Broker) -> Figures:
    """Needs a new broker: a used one would reuse old memory for the connections."""
    broker.format()
    broker.start()
    figures = run.bench("idle --connections 10000", broker.address)
    broker.kill(signal.SIGKILL)
    return figures


def evict(folder: Path) -> None:
    """Removes files from the page cache. Mapped pages stay."""
    for file in (path for path in folder.rglob("*") if path.is_file()):
        descriptor = os.open(file, os.O_RDONLY)
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(descriptor)


def cold(run: Run, broker: Broker) -> Figures:
    """Records of 64 KiB cost the consumer little."""
    where = ["--bootstrap-server", broker.address]

    def consume(*options: str) -> None:
        command = [str(run.binary), "consume", "cold", *options, "--exit-at-end", *where]
        subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)

    broker.format()
    broker.start()
    run.klamm("topic", "create", "cold", "--partitions", "1", *where)
    lines = b"".join(b"%0*d\n" % ((64 << 10) - 1, number) for number in range(COLD_MIB << 4))
    subprocess.run([str(run.binary), "produce", "cold", *where], input=lines, check=True)
    if broker.name == "kafka":
        # It maps no records, so its JVM can stay warm.
        consume("--from-beginning")
        evict(broker.data)
    else:
        broker.kill()
        evict(broker.data)
        broker.start()
    # The time until the broker is ready does not count.
    consume()
    begin = time.monotonic()
    consume("--from-beginning")
    seconds = time.monotonic() - begin
    broker.kill(signal.SIGKILL)
    return {"mib_per_second": COLD_MIB / seconds}


def partitions(run: Run, broker: Broker) -> Figures:
    """The memory with one record in each partition, and the time until all answer after a start."""
    broker.format()
    broker.start()
    create = f"partitions --keep --write --per-topic 1000 --prefix {PREFIX} --count {PARTITIONS}"
    created = run.bench(create, broker.address)
    broker.kill(signal.SIGKILL)
    os.sync()
    awaited = f"--await {PREFIX}={PARTITIONS} --end stop"
    return {
        "anonymous_mib": created["anonymous_mib"],
        "ready_after_kill_ms": start_once(run, broker, awaited)["ready_ms"],
        "ready_after_stop_ms": start_once(run, broker, awaited)["ready_ms"],
    }
