"""Containers without an engine: processes with their own network, root directory and user.

All files are in a tmpfs that exists only in the mount namespace of one scenario.
"""

import json
import os
import shlex
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from artifacts.dockerfile import IMAGE, Image
from artifacts.project import PACKAGING as PACKAGING

WORK = Path("/run")
# The machine that runs the containers.
HOST_IP = "10.26.0.1"
PATIENCE = 90


def run(*words: str | Path, env: dict[str, str] | None = None, input: str = "") -> str:
    """The output of a command that must succeed."""
    ran = subprocess.run(
        words, env=env, input=input, capture_output=True, text=True, timeout=PATIENCE
    )
    if ran.returncode != 0:
        raise Failed(f"{shlex.join(map(str, words))}: {ran.stdout[-2000:]}{ran.stderr}")
    return ran.stdout


class Failed(Exception):
    """A command has failed."""


def failure(action: Callable[[], object]) -> str:
    """The error of an action; empty if it succeeds."""
    try:
        action()
    except Failed as error:
        return str(error)
    return ""


def wait_until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)


class Network:
    """A bridge with names for its containers, and ports that the host publishes."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.containers: list[Container] = []
        self.names: dict[str, list[str]] = {}
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", WORK)
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "br0", "type", "bridge")
        # A bridge otherwise changes its hardware address when a container leaves.
        run("ip", "link", "set", "br0", "address", "02:00:00:00:00:01", "up")
        run("ip", "addr", "add", f"{HOST_IP}/24", "dev", "br0")
        (WORK / "hosts").touch()
        self.resolve({"localhost": ["127.0.0.1"]})

    def resolve(self, names: dict[str, list[str]]) -> None:
        """Sets the addresses of these names for all containers."""
        self.names |= names
        lines = [f"{ip} {name}\n" for name, ips in self.names.items() for ip in ips]
        # One write of the same size, so that no reader sees an empty file.
        with open(WORK / "hosts", "r+b", buffering=0) as hosts:
            hosts.write("".join(lines).ljust(4000, "\n").encode())

    def publish(self, host: str, port: int, target: Callable[[], tuple[str, int]]) -> int:
        """Forwards a port of the host. Returns its number, which the system chooses for 0."""
        server = socket.create_server((host, port))

        def accept() -> None:
            while True:
                client, _ = server.accept()
                threading.Thread(target=forward, args=(client, target), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return int(server.getsockname()[1])

    def klamm(self, line: str, env: dict[str, str] | None = None, input: str = "") -> str:
        """Runs a command on the host."""
        return run(self.binary, *line.split(), env=env or {}, input=input)

    def print_logs(self) -> None:
        for container in self.containers[-6:]:
            tail = "\n".join(container.log().splitlines()[-25:])
            print(f"---- {container.name} at {container.ip}\n{tail}", file=sys.stderr)


def forward(client: socket.socket, target: Callable[[], tuple[str, int]]) -> None:
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    with client, suppress(OSError), socket.create_connection(target()) as server:
        threading.Thread(target=copy, args=(server, client), daemon=True).start()
        copy(client, server)


def new_volume(owner: int, group: int) -> Path:
    """An empty file system, as mkfs leaves it."""
    volume = WORK / f"volume-{len(list(WORK.glob('volume-*')))}"
    (volume / "lost+found").mkdir(mode=0o700, parents=True)
    os.chown(volume, owner, group)
    volume.chmod(0o2775)
    return volume


def new_certificate(directory: Path, names: str) -> None:
    """Writes tls.key and tls.crt. The first call creates their authority, WORK/ca.crt."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
    key, authority = WORK / "ca.key", WORK / "ca.crt"
    if not key.exists():
        run(*request, "-subj", "/CN=authority", "-days", "90", "-keyout", key, "-out", authority)
    directory.mkdir(exist_ok=True)
    run(
        *request,
        *("-days", "90", "-subj", "/CN=klamm", "-CA", authority, "-CAkey", key),
        *("-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"),
        *("-keyout", directory / "tls.key", "-out", directory / "tls.crt"),
    )
    (directory / "tls.key").chmod(0o644)


class Container:
    """Has a new address, no shell, and nothing writable besides its mounts."""

    def __init__(
        self,
        network: Network,
        name: str,
        env: dict[str, str],
        mounts: dict[str, Path],
        user: tuple[int, int] = IMAGE.user,
    ) -> None:
        network.containers.append(self)
        self.id = f"c{len(network.containers)}"
        self.name, self.ip = name, f"10.26.0.{len(network.containers) + 1}"
        self.env, self.user = {"PATH": "/usr/sbin:/usr/bin:/bin"} | IMAGE.env | env, user
        self.root = WORK / self.id
        self.process: subprocess.Popen[str] | None = None
        system = [Path(path) for path in ("/lib", "/lib64", "/proc", "/dev/null")]
        own = {"/usr/bin/klamm": network.binary, "/etc/hosts": WORK / "hosts"}
        for target, source in ({str(p): p for p in system if p.exists()} | own | mounts).items():
            inside = self.root / target[1:]
            (inside if source.is_dir() else inside.parent).mkdir(parents=True, exist_ok=True)
            if not source.is_dir():
                inside.touch()
            run("mount", "--bind", source, inside)
        (self.root / "etc/nsswitch.conf").write_text("hosts: files\n")
        (self.root / "etc/host.conf").write_text("multi on\n")
        (WORK / f"{self.id}.log").touch()
        outside = f"netns add {self.id}\nlink add {self.id} type veth peer eth0 netns {self.id}\n"
        run("ip", "-batch", "-", input=f"{outside}link set {self.id} master br0 up\n")
        within = f"link set lo up\naddr add {self.ip}/24 dev eth0\nlink set eth0 up\n"
        run("ip", "-n", self.id, "-batch", "-", input=within)

    def command(self, words: list[str]) -> list[str]:
        user, group = map(str, self.user)
        enter = ["nsenter", f"--net=/run/netns/{self.id}", "unshare", f"--root={self.root}"]
        return [*enter, "--setuid", user, "--setgid", group, *words]

    def main_command(self, words: list[str]) -> list[str]:
        return self.command(words)

    def start(self, arguments: list[str], image: Image = IMAGE) -> subprocess.Popen[str]:
        with open(WORK / f"{self.id}.log", "a") as log:
            command = self.main_command(image.entrypoint + arguments)
            self.process = subprocess.Popen(
                command, env=self.env, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True
            )
        return self.process

    def exec(self, words: list[str], input: str = "") -> str:
        return run(*self.command(words), env=self.env, input=input)

    def klamm(self, line: str, input: str = "") -> str:
        return self.exec(["klamm", *line.split()], input)

    def json(self, line: str) -> Any:
        return json.loads(self.klamm(f"{line} --output json"))

    def log(self) -> str:
        return (WORK / f"{self.id}.log").read_text()

    def assert_running(self) -> None:
        assert self.process and self.process.poll() is None, f"{self.name} has exited"

    def remove(self, kill: bool = False) -> None:
        """Stops the process. The address then leads nowhere."""
        assert self.process
        (self.process.kill if kill else self.process.terminate)()
        assert self.process.wait(PATIENCE) == 0 or kill, f"{self.name} did not stop cleanly"
        run("ip", "link", "delete", self.id)
