"""The brokers of the suites `flink` and `debezium`."""

import json
import secrets
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from broker import START_SECONDS, Cluster, Kafka, Klamm
from credentials import PASSWORD, PORTS, Credentials

NODES = 3


class WholeCluster(Cluster):
    """A cluster in which `kill9` kills all nodes at once."""

    def __init__(self, home: Path, port: int, binary: Path) -> None:
        super().__init__(home, port, binary, NODES)
        for node in self.nodes:
            del node.settings["http.listener"]

    def start(self) -> None:
        with self.lock:
            if self.nodes[0].process:
                # After a restart, a node is ready only when a majority runs.
                with ThreadPoolExecutor(NODES) as pool:
                    list(pool.map(Klamm.start, self.nodes))
            super().start()

    def control(self, verb: str) -> None:
        if verb != "kill9":
            return super().control(verb)
        with self.lock:
            for node in self.nodes:
                node.running = False
                node.process.send_signal(signal.SIGKILL)
            for node in self.nodes:
                node.process.wait()


class SecuredCluster(Cluster):
    """A cluster of `klamm serve --secure`, which has no listener without TLS and a login."""

    def __init__(self, home: Path, port: int, binary: Path) -> None:
        super().__init__(home, port, binary, NODES)
        self.binary = binary
        self.files = self.nodes[0].data / "security"
        (secret := home / "secret").touch(0o600)
        secret.write_text(secrets.token_hex(32))
        for node in self.nodes:
            del node.settings["http.listener"]
            node.options += ["--secure", "--secret-file", str(secret)]

    def start(self) -> None:
        with self.lock:
            for node in self.nodes:
                if not node.alive:
                    self._launch(node)
            deadline = time.monotonic() + START_SECONDS
            while not all(self._sees_all(node) for node in self.nodes):
                if died := self.died():
                    raise RuntimeError(died)
                if time.monotonic() > deadline:
                    raise RuntimeError(
                        f"the nodes did not find each other within {START_SECONDS} s, see {self.log}"
                    )
                time.sleep(0.1)

    def _launch(self, node: Klamm) -> None:
        # The first start writes a profile, which must not replace the developer's.
        environment = {"HOME": str(node.home)}
        with node.log.open("ab") as log:
            node.process = subprocess.Popen(
                node.command(), stdout=log, stderr=log, stdin=subprocess.DEVNULL, env=environment
            )
        node.running = True

    def _sees_all(self, node: Klamm) -> bool:
        command = [self.binary, "cluster", "brokers", "--output", "json", "--timeout", "5"]
        command += ["-b", node.bootstrap, "--command-config", self.files / "client.properties"]
        done = subprocess.run(command, capture_output=True)
        return done.returncode == 0 and len(json.loads(done.stdout)) == NODES

    def environment(self) -> dict[str, str]:
        lines = (self.files / "librdkafka.properties").read_text().splitlines()
        admin = dict(line.split("=", 1) for line in lines if "=" in line)
        addresses = ",".join(node.bootstrap for node in self.nodes)
        return _variables(addresses, self.files / "ca.pem", "admin", admin["sasl.password"])


class SecuredKafka(Kafka):
    def __init__(self, home: Path, port: int, jars: Path) -> None:
        super().__init__(home, port, jars, Credentials(home / "credentials"))

    def environment(self) -> dict[str, str]:
        address = f"127.0.0.1:{self.port + PORTS['SASL_SSL']}"
        return _variables(address, self.credentials.authority, "alice", PASSWORD)


def _variables(bootstrap: str, authority: Path, admin: str, password: str) -> dict[str, str]:
    login = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(authority),
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": admin,
        "sasl.password": password,
    }
    return {"BOOTSTRAP": bootstrap, "ADMIN_LOGIN": json.dumps(login)}
