"""An upload and a restore over a line of 4 Mbit/s that pauses. All connections share the line."""

import json
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import suppress

from links.bench import Row, verdict
from scale.bulk_client import BROKER, TOPIC, Connection
from versus.measure import output

from .bench import Bench, create, fill, record_bytes
from .slow_store import SlowStore

BYTES_PER_SECOND = 4_000_000 / 8
PAUSE_SECONDS, PERIOD_SECONDS = 5, 30
PIECE_BYTES = 16 << 10
MOST_BYTES = 1.2
PATIENCE_SECONDS = 900


class Line:
    """A TCP proxy before the store. It counts the bytes of both directions."""

    def __init__(self, store_port: int) -> None:
        self.store_port, self.bytes, self.free_at = store_port, 0, 0.0
        self.lock, self.began = threading.Lock(), time.monotonic()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                threading.Thread(target=self.connect, args=(near,), daemon=True).start()

    def connect(self, near: socket.socket) -> None:
        with near, socket.create_connection(("127.0.0.1", self.store_port)) as far:
            back = threading.Thread(target=self.copy, args=(far, near), daemon=True)
            back.start()
            self.copy(near, far)
            back.join()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while piece := source.recv(PIECE_BYTES):
                time.sleep(max(0, self.book(len(piece)) - time.monotonic()))
                sink.sendall(piece)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def book(self, size: int) -> float:
        """Returns when these bytes have passed. Each period ends with the pause."""
        with self.lock:
            start = max(self.free_at, time.monotonic() - 0.05)
            left = PERIOD_SECONDS - (start - self.began) % PERIOD_SECONDS
            self.free_at = start + (left if left < PAUSE_SECONDS else 0) + size / BYTES_PER_SECOND
            self.bytes += size
            return self.free_at

    def restart(self) -> None:
        self.bytes, self.began = 0, time.monotonic()

    def row(self, what: str, needed: int) -> Row:
        seconds, ratio = time.monotonic() - self.began, self.bytes / needed
        return Row(
            f"{what} of {needed / 2**20:.0f} MiB at 4 Mbit/s, with pauses of 5 s",
            f"{seconds:.0f} s, {ratio:.2f} times the bytes",
            goal=f"≤ {MOST_BYTES} times",
            reached=verdict(ratio <= MOST_BYTES),
        )


def recover(bench: Bench, settings: dict[str, object]) -> list[str]:
    source = f"--from-bucket={settings['remote.log.storage.url']}"
    options = [f"--set={key}={value}" for key, value in settings.items()]
    return [str(bench.binary), "backup", "restore", source, *options]


def await_backup(command: list[str], needed: int) -> None:
    """`command` reads the store without the line."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        ran = subprocess.run([*command, "--dry-run", "--output=json"], capture_output=True)
        topics = json.loads(ran.stdout)["topics"] if ran.returncode == 0 else []
        if sum(it["bytes"] for it in topics) >= needed:
            return
        time.sleep(1)
    raise SystemExit(f"the upload has not finished within {PATIENCE_SECONDS} s")


def slow_line(bench: Bench) -> Iterator[Row]:
    """Four parts of nearly 16 MiB are as many as a node uploads at once."""
    partitions, mib_each = bench.size(4), bench.size(15)
    # A restore downloads compacted topics. These records have no keys, so the cleaner must not run.
    settings: dict[str, object] = {"log.cleaner.enable": "false"}
    with SlowStore() as store:
        line = Line(store.server_port)
        settings |= store.settings() | {"rsm.config.endpoint": line.endpoint}
        with line.listener:
            with bench.node(settings) as node, Connection(node.port) as connection:
                create(node, "t", partitions, {"remote.log.copy.disable": "true"})
                fill(node, "t", partitions, mib_each)
                needed = sum(record_bytes(it) for it in node.data.glob("t-*"))
                connection.configure(BROKER, "", {"remote.copy.interval.ms": "5000"})
                line.restart()
                uploaded = {"cleanup.policy": "compact", "remote.log.copy.disable": "false"}
                connection.configure(TOPIC, "t", uploaded)
                await_backup(recover(bench, store.settings()), needed)
                yield line.row("an upload", needed)
            line.restart()
            restored = bench.work / "over-slow-line"
            output([*recover(bench, settings), "--data", str(restored)])
            if record_bytes(restored) < needed:
                raise SystemExit("the restore has not downloaded all records")
            yield line.row("a restore", needed)


PARTS = {"line": slow_line}
