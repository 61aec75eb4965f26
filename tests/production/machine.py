#!/usr/bin/env python3
"""A machine of docs/production.md as a directory below $HOME. Called as ssh, scp, systemctl or chown, it acts on one.

The service is started as the packaged systemd unit says, but as the current user and without its sandbox.
"""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "benches"))

from versus.brokers import is_gone, wait_for  # noqa: E402

NODES = {"node1": "127.0.0.21", "node2": "127.0.0.22", "node3": "127.0.0.23"}
PORTS = {"9092": "31092", "8080": "31080"}
TIMEOUT_SECONDS = 120


def localized(text):
    """The text with the test's addresses, ports and bucket."""
    text = text.replace("s3://example-backup/klamm", f"file://{Path.home()}/bucket")
    text = re.sub(r"(?<!@)node(\d|\$n):", r"127.0.0.2\1:", text)
    return re.sub(r"(?<=:)(9092|8080)\b", lambda port: PORTS[port[0]], text)


def unit(key):
    text = (ROOT / "packaging/systemd/klamm.service").read_text()
    return re.search(rf"^{key}=-?(.*)", text, re.MULTILINE)[1]


class Machine:
    def __init__(self, name):
        self.name, self.root = name.removeprefix("root@"), Path.home() / name.removeprefix("root@")
        self.log, self.pid_file = self.root / "log", self.root / "pid"

    def own(self, text):
        """The text with this machine's directories, and its address for all listeners."""
        text = re.sub(r"/etc/|/var/lib/", lambda path: f"{self.root}{path[0]}", text)
        return re.sub(r"(0\.0\.0\.0|127\.0\.0\.1):", f"{NODES[self.name]}:", text)

    def receive(self, source, target):
        copy = Path(shutil.copy(source, self.own(target)))
        copy.write_text(self.own(localized(copy.read_text())))

    def start(self, waits):
        variables = Path(self.own(unit("EnvironmentFile")))
        lines = variables.read_text().splitlines() if variables.exists() else []
        directory = self.own(unit("WorkingDirectory"))
        environment = {"HOME": directory} | dict(line.split("=", 1) for line in lines)
        with socket.socket(type=socket.SOCK_DGRAM, family=socket.AF_UNIX) as notifications:
            if waits:
                address = self.root / "notifications"
                address.unlink(missing_ok=True)
                notifications.bind(str(address))
                environment["NOTIFY_SOCKET"] = str(address)
            with self.log.open("a") as log:
                node = subprocess.Popen(
                    [shutil.which("klamm"), *self.own(unit("ExecStart")).split()[1:]],
                    cwd=directory,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            self.pid_file.write_text(str(node.pid))
            notifications.settimeout(TIMEOUT_SECONDS)
            while waits and b"READY=1" not in notifications.recv(4096):
                pass

    def stop(self, how):
        with suppress(FileNotFoundError, ProcessLookupError):
            pid = int(self.pid_file.read_text())
            os.kill(pid, how)
            wait_for(lambda: is_gone(pid), f"{self.name} to stop")


def main():
    match Path(sys.argv[0]).name, *sys.argv[1:]:
        case "ssh", host, *words:
            command = Machine(host).own(" ".join(words))
            os.execvpe("bash", ["bash", "-c", command], os.environ | {"MACHINE": host})
        case "scp", *sources, target if ":" in target:
            host, path = target.split(":")
            for source in sources:
                Machine(host).receive(source, path)
        case "scp", source, target:
            host, path = source.split(":")
            shutil.copy(Machine(host).own(path), target)
        case "systemctl", "restart", *options, "klamm":
            machine = Machine(os.environ["MACHINE"])
            machine.stop(signal.SIGTERM)
            machine.start(waits=options != ["--no-block"])
        case "systemctl", "reset-failed", "klamm":
            pass
        case "chown", "klamm", *paths:
            assert all(map(os.path.exists, paths)), paths
        case command:
            sys.exit(f"{__file__} cannot imitate {command}")


if __name__ == "__main__":
    main()
