"""Brokers on loopback, for the training and for the test of a release."""

import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .project import output

TIMEOUT = 120


def wait_until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)


@dataclass(frozen=True)
class Node:
    # The words that start the binary.
    program: list[str]
    home: Path
    address: str

    def klamm(self, line: str, input: str = "") -> str:
        env = environment(self.home) | {"KLAMM_BOOTSTRAP_SERVER": self.address}
        return output(*self.program, *line.split(), cwd=self.home, env=env, input=input)


def environment(home: Path) -> dict[str, str]:
    """Has none of the caller's settings, and keeps klamm away from the caller's profiles."""
    return {"HOME": str(home), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


@contextmanager
def serving(program: list[str], home: Path, name: str, *options: str) -> Iterator[Node]:
    """Runs a node whose data is in `home/name`, and stops it cleanly."""
    log = home / f"{name}.log"
    command = [*program, "serve", "--data", name, "--listen", "127.0.0.1:0", *options]
    with log.open("w") as to_log:
        process = subprocess.Popen(
            command, cwd=home, env=environment(home), stdout=to_log, stderr=to_log
        )

    def has_greeted() -> bool:
        assert process.poll() is None, f"the node {name} has exited:\n{log.read_text()[-4000:]}"
        return "To try it" in log.read_text()

    try:
        wait_until(f"the node {name} serves", has_greeted)
        yield Node(program, home, re.findall(r" listens on (\S+)", log.read_text())[0])
        process.terminate()
        status = process.wait(TIMEOUT)
        assert status == 0, f"the node {name} ended with {status}:\n{log.read_text()[-4000:]}"
    finally:
        process.kill()
        process.wait()
