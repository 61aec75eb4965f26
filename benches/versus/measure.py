"""Measures the columns of a row in turn, each on a quiet machine."""

import json
import os
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from .brokers import DELETE_DELAY_MS
from .results import Figures, Rounds

# The machine is quiet when its processors are idle for this share of a moment.
QUIET, MOMENT_SECONDS = 0.75, 0.2
PATIENCE_SECONDS = 5
# Two rounds of the fastest row.
FREE_GIB = 24


@dataclass(frozen=True)
class Run:
    """The size of a run, and what its loads need."""

    # The klamm binary that creates loads.
    binary: Path
    work: Path
    rounds: int
    slow_rounds: int
    seconds: float
    warmup: float

    def check_room(self) -> None:
        free = shutil.disk_usage(self.work).free >> 30
        if free < FREE_GIB:
            raise SystemExit(
                f"{self.work} has {free} GiB free, but a run needs {FREE_GIB} GiB: make room, or set CARGO_TARGET_DIR"
            )

    def klamm(self, *arguments: str) -> str:
        return output([str(self.binary), *arguments])

    def bench(self, load: str, address: str, tail: Sequence[str] = ()) -> Figures:
        """One round of `klamm bench`."""
        times = ["--seconds", str(self.seconds), "--warmup", str(self.warmup), "--rounds", "1"]
        options = ["--bootstrap-server", address, *times, "--output", "json", *tail]
        answer = json.loads(self.klamm("bench", *shlex.split(load), *options))
        return answer["brokers"][0]["rounds"][0]


def output(command: Sequence[str]) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{shlex.join(command)} ended with {done.returncode}\n{done.stderr}")
    return done.stdout


def idle_and_all_ticks() -> tuple[int, int]:
    with open("/proc/stat", encoding="ascii") as stat:
        ticks = [int(field) for field in stat.readline().split()[1:9]]
    return ticks[3], sum(ticks)


def calm_down() -> None:
    """Waits until the previous server has cleaned up, so that the next one does not pay for it."""
    time.sleep(DELETE_DELAY_MS / 1000)
    os.sync()
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        before = idle_and_all_ticks()
        time.sleep(MOMENT_SECONDS)
        idle, total = (now - then for now, then in zip(idle_and_all_ticks(), before))
        if idle >= QUIET * total:
            return


def in_turn(rounds: int, columns: Mapping[str, Callable[[], Figures]]) -> Rounds:
    """Every second round has the reverse order."""
    measured: Rounds = {name: [] for name in columns}
    for number in range(rounds):
        for name in reversed(list(columns)) if number % 2 else columns:
            calm_down()
            measured[name].append(columns[name]())
    return measured
