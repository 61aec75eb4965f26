"""Runs the binary of a release for a script `make`, and packs the directories that it writes."""

import json
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(sys.argv[0]).parent
BINARY = os.path.abspath(sys.argv[1])
FIRST_PORT = int(os.environ.get("PORT", 21091))
SMALL = ["offsets.topic.num.partitions=1", "log.journal.bytes=1048576"]
FOREVER = "-c retention.ms=-1"
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
running: dict[int, subprocess.Popen[bytes]] = {}


def address(node: int) -> str:
    return f"127.0.0.1:{FIRST_PORT + node - 1}"


def start(
    root: Path, node: int, options: str = "", data: str = "", crash_at: str = "", joins: bool = True
) -> None:
    words = ["--listen", address(node), "--data", data or str(root / str(node))]
    words += [f"--set={setting}" for setting in SMALL] + options.split()
    words += ["--join", address(1)] if node > 1 and joins else []
    process = running[node] = subprocess.Popen(
        [BINARY, "serve", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env={"HOME": str(root.parent)} | ({"CRASH_AT": crash_at} if crash_at else {}),
    )
    if not (process.stdout and process.stdout.readline()):
        sys.exit(f"node {node} did not start")


def stop(*nodes: int, how: int = signal.SIGTERM) -> None:
    for node in nodes:
        running[node].send_signal(how)
    for node in nodes:
        running.pop(node).wait()


def run(command: str, lines: str = "") -> subprocess.CompletedProcess[str]:
    env = {"KLAMM_BOOTSTRAP_SERVER": ",".join(map(address, running))}
    words = [BINARY, *command.split()]
    return subprocess.run(words, input=lines, capture_output=True, text=True, check=False, env=env)


def klamm(command: str, lines: str = "") -> str:
    ran = run(command, lines)
    if ran.returncode:
        sys.exit(f"klamm {command}: {ran.stdout}{ran.stderr}")
    return ran.stdout


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.1)


def wait_until_it_may_stop(node: int) -> None:
    until("a healthy cluster", lambda: run(f"cluster status --can-stop {node}").returncode == 0)


def numbers(count: int, width: int = 0) -> str:
    return "".join(f"{number:0{width}}\n" for number in range(count))


def printed(*commands: str, login: str = "") -> dict[str, Any]:
    return {command: json.loads(klamm(f"{command} --output json {login}")) for command in commands}


def pack(root: Path) -> None:
    """Writes the archive, without the paths and the boot id of this machine."""
    for path in [*root.glob("*/.klamm-running"), *root.glob("*/.kafka_cleanshutdown")]:
        marker = json.loads(path.read_text())
        path.write_text(json.dumps(marker | {"bootId": "an earlier boot"}))
    home = bytes(root.parent)
    for path in root.rglob("*"):
        if path.is_file() and home in (content := path.read_bytes()):
            if path.name != "events.jsonl" and path.parent.name != "security":
                sys.exit(f"{path} has a path of this machine")
            path.write_bytes(content.replace(home, b"/var/lib/klamm"))

    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = ""
        return entry

    with tarfile.open(HERE / f"{root.name}.tar.gz", "w:gz") as archive:
        for directory in sorted(root.iterdir()):
            archive.add(directory, arcname=directory.name, filter=plain)


def write_all(*writers: Callable[[Path], dict[str, Any]]) -> None:
    """Each function fills the archive of its name, and returns its part of `contents.json`."""
    contents = {}
    for write in writers:
        with tempfile.TemporaryDirectory() as home:
            root = Path(home) / write.__name__
            try:
                contents[root.name] = write(root)
            finally:
                stop(*running, how=signal.SIGKILL)
            pack(root)
    (HERE / "contents.json").write_text(json.dumps(contents) + "\n")
