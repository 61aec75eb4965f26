"""Starts, stops, kills and restarts the broker or cluster under test, keeping its ports and data.

Readiness is checked over the protocol: ApiVersions, then Metadata until a live broker is listed.
"""

import http.client
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

START_SECONDS = 90
STOP_SECONDS = 60

# Shorter delays keep the tests fast. All other settings keep their defaults.
SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 1000,
    # The broker sets the heartbeat of these groups. Keep it as short as that of the classic
    # clients.
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "group.streams.heartbeat.interval.ms": 1000,
    "group.streams.min.heartbeat.interval.ms": 1000,
    "group.streams.session.timeout.ms": 6000,
    "group.streams.min.session.timeout.ms": 6000,
    "group.streams.initial.rebalance.delay.ms": 0,
}
# A single broker cannot hold three replicas of the internal topics.
KAFKA_SETTINGS = {
    "offsets.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.replication.factor": 1,
}


class Broker:
    """A broker process. `running` is the state that the tests requested, `alive` the actual one."""

    def __init__(self, home: Path, port: int):
        self.home = home
        self.port = port
        self.data = home / "data"
        self.log = home / "broker.log"
        self.process = None
        self.running = False
        self.unreported_death = ""
        home.mkdir(parents=True, exist_ok=True)
        self.data.mkdir(exist_ok=True)

    @property
    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def start(self) -> None:
        if self.alive:
            return
        # A suite can ask for this start before the harness has judged the previous test.
        self.unreported_death = self.died()
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command(), stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=self.home
            )
        self.running = True
        deadline = time.monotonic() + START_SECONDS
        while not answers(self.port):
            if not self.alive:
                raise RuntimeError(
                    f"the broker exited with status {self.process.returncode} while starting, see {self.log}"
                )
            if time.monotonic() > deadline:
                raise RuntimeError(
                    f"the broker did not answer within {START_SECONDS} s, see {self.log}"
                )
            time.sleep(0.02)

    def stop(self, how: int = signal.SIGTERM) -> None:
        self.running = False
        if not self.alive:
            return
        self.process.send_signal(how)
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            raise RuntimeError(
                f"the broker did not stop within {STOP_SECONDS} s of SIGTERM"
            ) from None

    def died(self) -> str:
        """Describes an unexpected exit of the broker, once. Empty if there was none."""
        death, self.unreported_death = self.unreported_death, ""
        if self.running and not self.alive:
            self.running = False
            death += f"the broker died with status {self.process.returncode}, see {self.log}; "
        return death

    def kill(self) -> None:
        """Kills the broker without a clean shutdown."""
        self.running = False
        if self.alive:
            self.process.kill()
            self.process.wait()

    def kill_another(self) -> None:
        """Does nothing: only a cluster has another node."""

    def control(self, verb: str) -> None:
        """Runs stop, kill9, start or restart. After a start, waits until the broker responds."""
        if verb in ("stop", "restart"):
            self.stop()
        elif verb == "kill9":
            self.stop(signal.SIGKILL)
        if verb in ("start", "restart"):
            self.start()

    def command(self) -> list:
        raise NotImplementedError


class Klamm(Broker):
    """One klamm node. `join` is the address of a node whose cluster it joins."""

    def __init__(self, home: Path, port: int, binary: Path, join: str = "", credentials=None):
        super().__init__(home, port)
        self.binary = binary
        self.options = ["--join", join] if join else []
        self.settings = dict(SETTINGS)
        if credentials:
            listeners = [f"PLAINTEXT://{self.bootstrap}", *credentials.listeners(port)]
            self.settings |= {"listeners": ",".join(listeners), **credentials.settings()}
            self.options += credentials.first_users()

    def command(self) -> list:
        settings = [
            word for key, value in self.settings.items() for word in ("--set", f"{key}={value}")
        ]
        listen = [] if "listeners" in self.settings else ["--listen", self.bootstrap]
        return [
            str(self.binary),
            "serve",
            *listen,
            "--data",
            str(self.data),
            *self.options,
            *settings,
        ]

    def metric(self, series: str) -> list:
        """The value of `series`, or nothing if this node of a cluster does not have it."""
        url = f"http://{self.settings['http.listener']}/metrics"
        with urllib.request.urlopen(url, timeout=30) as response:
            page = response.read().decode()
        return [int(it) for it in re.findall(rf"\n{re.escape(series)} (-?\d+)", page)]


class Cluster:
    """Several klamm nodes that tests use like one broker.

    Each stop, kill or restart applies to the next node in turn, while the others keep serving.
    `start` starts all nodes that are down.
    """

    PORTS = (0, 3, 4, 8, 9)  # port offsets; the rest are for controls and a second broker

    def __init__(self, home: Path, port: int, binary: Path, nodes: int):
        self.nodes = []
        for number, offset in enumerate(self.PORTS[:nodes]):
            join = self.nodes[0].bootstrap if number else ""
            self.nodes.append(Klamm(home / f"node-{number + 1}", port + offset, binary, join))
            self.nodes[-1].settings |= {
                "broker.rack": f"rack-{number + 1}",
                "http.listener": f"127.0.0.2:{port + offset}",
            }
        self.data = home
        self.log = home / "node-*" / "broker.log"
        self.pointed = 0
        self.turn = 0
        self.lock = threading.RLock()

    @property
    def bootstrap(self) -> str:
        """The address that clients bootstrap from."""
        return self.nodes[self.pointed].bootstrap

    def point_at(self, number: int) -> None:
        self.pointed = number % len(self.nodes)

    def start(self) -> None:
        with self.lock:
            for node in self.nodes:
                node.start()
            deadline = time.monotonic() + START_SECONDS
            while any(answers(node.port) < len(self.nodes) for node in self.nodes):
                if time.monotonic() > deadline:
                    raise RuntimeError(
                        f"the nodes did not find each other within {START_SECONDS} s, see {self.log}"
                    )
                time.sleep(0.02)

    def kill_another(self) -> None:
        """Kills the next node other than the bootstrap node, unless one is already down."""
        with self.lock:
            if all(node.running for node in self.nodes):
                node = self._next(but=self.pointed)
                node.stop(signal.SIGKILL)
                print(f"killed the node on {node.bootstrap}", flush=True)

    def settle(self) -> None:
        """Waits until every running node has applied the metadata that any of them has.

        A change is certain only at the node that answered, and a client may ask another one next.
        """
        applied = {node: _applied_offset(node) for node in self.nodes}
        newest = max(applied.values())
        if newest < 0:
            raise RuntimeError(f"no node reports its metadata offset, see {self.log}")
        deadline = time.monotonic() + START_SECONDS
        for node in (node for node, offset in applied.items() if offset < newest):
            while node.alive and _applied_offset(node) < newest:
                if time.monotonic() > deadline:
                    raise RuntimeError(f"{node.bootstrap} lacks the metadata up to offset {newest}")
                time.sleep(0.005)

    def died(self) -> str:
        with self.lock:
            return "".join(node.died() for node in self.nodes)

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def control(self, verb: str) -> None:
        with self.lock:
            if verb != "start":
                self._next().control("stop" if verb == "restart" else verb)
            if verb in ("start", "restart"):
                self.start()

    def _next(self, but: int = -1) -> Klamm:
        self.turn = (self.turn + 1) % len(self.nodes)
        if self.turn == but:
            self.turn = (self.turn + 1) % len(self.nodes)
        return self.nodes[self.turn]


class Kafka(Broker):
    """Apache Kafka from its published jars: broker and controller in one process."""

    def __init__(self, home: Path, port: int, jars: Path, credentials=None):
        super().__init__(home, port)
        self.jars = jars
        self.credentials = credentials
        self.properties = home / "server.properties"
        shutil.rmtree(self.data)
        self.properties.write_text(self._properties())
        format_ = [
            "kafka.tools.StorageTool",
            "format",
            "-t",
            "AAAAAAAAAAAAAAAAAAAAAQ",
            "-c",
            str(self.properties),
            *(credentials.first_users() if credentials else ()),
        ]
        subprocess.run(self._java("-Xmx128m") + format_, check=True, stdout=subprocess.DEVNULL)

    def _java(self, *flags: str) -> list:
        if self.credentials:
            url = self.credentials.keys_url
            flags += (f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}",)
        return [
            "java",
            "-XX:+UseSerialGC",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            *flags,
            "-cp",
            f"{self.jars}/*",
        ]

    def _properties(self) -> str:
        logins = self.credentials.listeners(self.port) if self.credentials else []
        listeners = ",".join([f"PLAINTEXT://{self.bootstrap}", *logins])
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{self.port + 1}",
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{self.port + 1}",
            "advertised.listeners": listeners,
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:PLAINTEXT",
            "log.dirs": self.data,
            **SETTINGS,
            **(self.credentials.settings(for_kafka=True) if self.credentials else {}),
            **KAFKA_SETTINGS,
        }
        return "".join(f"{key}={value}\n" for key, value in settings.items())

    def command(self) -> list:
        return self._java("-Xms256m", "-Xmx512m") + ["kafka.Kafka", str(self.properties)]


def answers(port: int) -> int:
    """How many live brokers the one on `port` lists in its metadata; 0 while it does not answer."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            connection.settimeout(5)
            _ask(connection, api_key=18, version=0, body=b"")
            return struct.unpack_from(
                ">i", _ask(connection, api_key=3, version=1, body=struct.pack(">i", 0))
            )[0]
    except OSError:
        return 0


def _applied_offset(node: Klamm) -> int:
    """The last offset of the metadata log that `node` has applied; -1 if it is down or starting."""
    try:
        found = node.metric("kafka_server_brokermetadatametrics_last_applied_record_offset")
    except OSError, http.client.HTTPException:
        return -1
    return max(found, default=-1)


def _ask(connection: socket.socket, api_key: int, version: int, body: bytes) -> bytes:
    client = b"ready"
    header = struct.pack(">hhih", api_key, version, 1, len(client)) + client
    connection.sendall(struct.pack(">i", len(header) + len(body)) + header + body)
    size = struct.unpack(">i", _read(connection, 4))[0]
    return _read(connection, size)[4:]


def _read(connection: socket.socket, size: int) -> bytes:
    parts = b""
    while len(parts) < size:
        part = connection.recv(size - len(parts))
        if not part:
            raise ConnectionError("closed")
        parts += part
    return parts
