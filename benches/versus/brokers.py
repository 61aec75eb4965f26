"""Configures, formats, starts and kills the measured servers, and reads their resource usage.

All run on this machine with the same data disk. Kafka gets the options of its own start script: KRaft combined, 1 GiB heap,
G1. klamm gets no options but its ports and its directory.
"""

import json
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

KAFKA_VERSION = "4.4.0"
# bin/kafka-run-class.sh and bin/kafka-server-start.sh of the distribution.
KAFKA_JVM = [
    "-Xms1g",
    "-Xmx1g",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
]
STOP_SECONDS = 120
SERVE = ["serve", "--config", "{config}"]

# Delete each measurement's data before the next starts. Several GB/s would fill the disk.
DELETE_DELAY_MS = 200


class Broker:
    """A server process with its own port and data directory.

    `label` keeps the files of several servers of one kind apart.
    """

    def __init__(self, name, port, work, label=None):
        self.name, self.port, self.work = name, port, work
        label = label or name
        self.data = work / f"{label}-data"
        self.log = work / f"{label}.log"
        self.pid = None
        # The control groups of its process.
        self.groups = []
        self.own_settings = {}
        # Variables in addition to those of this process.
        self.environment = {}

    @property
    def address(self):
        return f"127.0.0.1:{self.port}"

    def command(self):
        """The command line that starts it."""
        raise NotImplementedError

    def format(self):
        """Creates an empty data directory, deleting any existing one."""
        shutil.rmtree(self.data, ignore_errors=True)
        self.data.mkdir(parents=True)

    def start(self):
        """Starts it and waits until it listens."""
        self.spawn()
        self.wait()

    def spawn(self):
        """Starts its process."""
        enter = "".join(f"echo $$ >{group}/cgroup.procs && " for group in self.groups)
        with open(self.log, "ab") as log:
            process = subprocess.Popen(
                ["sh", "-c", enter + 'exec "$@"', "sh", *self.command()],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env=os.environ | self.environment,
            )
        self.pid = process.pid

    def wait(self):
        """Waits until it listens."""
        wait_for(
            lambda: listens(self.pid, self.port),
            f"{self.name} to listen on {self.port}; see {self.log}",
        )

    def cpu_seconds(self):
        return usage(self.pid)[0]

    def send(self, how):
        """Sends a signal to its process, if it has one."""
        try:
            if self.pid is not None:
                os.kill(self.pid, how)
        except ProcessLookupError:
            pass

    def kill(self, how=signal.SIGTERM):
        """Signals the process and waits until it has exited."""
        if self.pid is None:
            return
        self.send(how)
        wait_for(lambda: is_gone(self.pid), f"{self.name} (process {self.pid}) to end")
        self.pid = None


class Kafka(Broker):
    """`settings` replace those of a single broker."""

    def __init__(self, port, work, lib, label=None, settings=None):
        super().__init__("kafka", port, work, label)
        self.lib, self.own_settings = lib, dict(settings or {})
        self.config = self.log.with_suffix(".properties")

    def java(self, *arguments):
        return ["java", *KAFKA_JVM, "-cp", f"{self.lib}/*", *arguments]

    def command(self):
        return self.java("kafka.Kafka", str(self.config))

    def settings(self):
        """The contents of its properties file."""
        controller = self.port + 1
        return {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{controller}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{controller}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "log.dirs": self.data,
            "log.segment.delete.delay.ms": DELETE_DELAY_MS,
            "offsets.topic.replication.factor": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
        } | self.own_settings

    def format(self):
        super().format()
        lines = [f"{key}={value}\n" for key, value in self.settings().items()]
        self.config.write_text("".join(lines))
        subprocess.run(
            self.java(
                "kafka.tools.StorageTool",
                "format",
                "-t",
                "AAAAAAAAAAAAAAAAAAAAAQ",
                "-c",
                str(self.config),
            ),
            check=True,
            stdout=subprocess.DEVNULL,
        )


class Klamm(Broker):
    """`settings` replace those of a single broker."""

    def __init__(self, port, work, binary, arguments, label=None, settings=None):
        super().__init__("klamm", port, work, label)
        self.binary, self.arguments, self.own_settings = binary, arguments, dict(settings or {})
        self.config = self.log.with_suffix(".toml")

    def command(self):
        fill = {
            "config": str(self.config),
            "port": str(self.port),
            "data": str(self.data),
        }
        return [
            str(self.binary),
            *(argument.format(**fill) for argument in self.arguments),
        ]

    def format(self):
        super().format()
        settings = {
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "log.dirs": [str(self.data)],
            "log.segment.delete.delay.ms": DELETE_DELAY_MS,
        } | self.own_settings
        lines = [f"{key} = {json.dumps(value)}\n" for key, value in settings.items()]
        self.config.write_text("".join(lines))


class Floor(Broker):
    """The minimal server. Uses two ports."""

    def __init__(self, port: int, work: Path, binary: Path, *options: str) -> None:
        super().__init__("floor", port, work, f"floor-{port}")
        self.binary, self.options = binary, options

    def command(self) -> list[str]:
        return [str(self.binary), str(self.data), str(self.port), *self.options]


class Redis(Broker):
    """Every write is on disk before its response."""

    def __init__(self, port, work):
        super().__init__("redis", port, work)

    def command(self):
        where = ["--bind", "127.0.0.1", "--port", str(self.port), "--dir", str(self.data)]
        durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        return [installed("redis-server", "redis-server"), *where, *durable]


class RabbitMq(Broker):
    """Uses three ports. Erlang needs a port mapper, which would outlive the broker if it started one itself."""

    def __init__(self, port, work):
        super().__init__("rabbitmq", port, work)
        self.mapper = None

    def command(self):
        settings = {
            "NODENAME": "bench@localhost",
            "NODE_IP_ADDRESS": "127.0.0.1",
            "NODE_PORT": self.port,
            "DIST_PORT": self.port + 1,
            "SERVER_ADDITIONAL_ERL_ARGS": "-noinput -kernel inet_dist_use_interface {127,0,0,1}",
            "MNESIA_BASE": self.data,
            "LOG_BASE": self.data,
            "ENABLED_PLUGINS_FILE": self.data / "plugins",
            # Then the script becomes the server, instead of starting it as a child.
            "ALLOW_INPUT": 1,
        }
        variables = [f"RABBITMQ_{key}={value}" for key, value in settings.items()]
        server = installed("/usr/lib/rabbitmq/bin/rabbitmq-server", "rabbitmq-server")
        return ["env", f"HOME={self.data}", f"ERL_EPMD_PORT={self.port + 2}", *variables, server]

    def spawn(self):
        where = ["-address", "127.0.0.1", "-port", str(self.port + 2)]
        self.mapper = subprocess.Popen([installed("epmd", "rabbitmq-server"), *where])
        super().spawn()

    def kill(self, how=signal.SIGKILL):
        super().kill(how)
        if self.mapper:
            self.mapper.kill()


def installed(program, package):
    if not shutil.which(program):
        raise SystemExit(f"{program} is missing: install the Debian package {package}")
    return program


def fetch_kafka(here, cache):
    """The folder with Kafka's jars, fetched by coordinates once."""
    lib = cache / f"kafka-and-tools-{KAFKA_VERSION}"
    return fetch_jars(f"Kafka {KAFKA_VERSION}", here / "pom.xml", lib)


def fetch_jars(what: str, pom: Path, lib: Path) -> Path:
    """Fills the folder `lib` with the dependencies of `pom`, unless it has them."""
    if not (lib / "complete").exists():
        print(f"fetching {what}", flush=True)
        shutil.rmtree(lib, ignore_errors=True)
        subprocess.run(
            [
                "mvn",
                "-q",
                "-B",
                "-f",
                str(pom),
                "dependency:copy-dependencies",
                f"-DoutputDirectory={lib}",
            ],
            check=True,
        )
        (lib / "complete").touch()
    return lib


def listens(pid, port):
    """Whether a local socket listens on the port. Exits if the process has died."""
    if is_gone(pid):
        raise SystemExit(f"process {pid} ended before it listened on port {port}")
    suffix = f":{port:04X}"
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with open(table, encoding="ascii") as lines:
            for line in lines:
                fields = line.split()
                if fields[1].endswith(suffix) and fields[3] == "0A":
                    return True
    return False


def is_gone(pid):
    """Whether the process has exited. Reaps it if it is our child."""
    try:
        os.waitpid(pid, os.WNOHANG)
    except ChildProcessError:
        pass
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
        # Its other threads may still hold files.
        return fields[0] == "Z" and fields[17] == "1"
    except FileNotFoundError, ProcessLookupError:
        return True


def usage(pid):
    """CPU seconds and resident MiB of a process."""
    with open(f"/proc/{pid}/stat", encoding="utf-8") as stat:
        fields = stat.read().rsplit(")", 1)[1].split()
    cpu = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return cpu, int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


def wait_for(condition, what):
    deadline = time.monotonic() + STOP_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out after {STOP_SECONDS} s waiting for {what}")
        time.sleep(0.02)
