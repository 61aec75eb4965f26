"""Three workers with default configs on three nodes: a busy key, idleness, and a worker that dies or hangs."""

import json
import re
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from versus.brokers import Klamm, fetch_kafka, wait_for
from versus.clusters import Cluster
from versus.loads import HERE as VERSUS
from versus.measure import Run

HERE = Path(__file__).resolve().parent
WORKERS = 3
LOCK_SECONDS = 15
# After this time, the workers have their assignments, and have fetched from all their nodes.
SETTLING_SECONDS = 8
IDLE_SECONDS = 10
KEY_JOBS = 1000
KEY_SECONDS = 15
# The measurement of a job that is not delivered again ends after this time.
GIVE_UP_SECONDS = 50
REQUESTS = re.compile(
    r'^\w*requests\w*_total\{[^}]*"(?:ShareFetch|ShareAcknowledge|ShareGroupHeartbeat|\w+Workers)"[^}]*\} (\d+)',
    re.MULTILINE,
)


def metrics_address(node: Klamm) -> str:
    return f"127.0.0.1:{node.port + 1}"


def worker_commands(work: Path) -> dict[str, list[str]]:
    python = work / "workers-venv" / "bin" / "python"
    if not python.exists():
        subprocess.run([sys.executable, "-m", "venv", python.parent.parent], check=True)
    library = (VERSUS / "requirements.txt").read_text().split()[0]
    subprocess.run([python, "-m", "pip", "-q", "install", library], check=True)
    classes = f"{fetch_kafka(VERSUS, work)}/*:{work}/workers"
    compiler = ["javac", "-proc:none", "-cp", classes, "-d", f"{work}/workers"]
    subprocess.run([*compiler, HERE / "Worker.java"], check=True)
    return {
        "librdkafka": [str(python), str(HERE / "worker.py")],
        "Java": ["java", "-XX:TieredStopAtLevel=1", "-Xmx128m", "-cp", classes, "Worker"],
    }


class Queue:
    """A topic and a share group of one name, with order by key."""

    def __init__(self, run: Run, cluster: Cluster) -> None:
        self.run, self.cluster = run, cluster
        self.name = f"jobs-{time.time_ns()}"
        self.deliveries: list[tuple[float, str]] = []

    def klamm(self, line: str, records: str = "") -> str:
        words = line.replace("@", self.name).split()
        command = [str(self.run.binary), *words, "--bootstrap-server", self.cluster.addresses]
        return subprocess.run(
            command, input=records, capture_output=True, text=True, check=True, timeout=120
        ).stdout

    def follow(self, worker: subprocess.Popen[str]) -> None:
        for line in worker.stdout or []:
            if found := re.fullmatch(r"(\d+) (\w+)\n", line):
                self.deliveries.append((int(found[1]) / 1000, found[2]))

    def member_count(self) -> int:
        try:
            return json.loads(self.klamm("group describe @ --output json"))[0]["member_count"]
        except subprocess.CalledProcessError:
            return 0

    def times(self, value: str) -> list[float]:
        return sorted(at for at, delivered in list(self.deliveries) if delivered == value)

    def requests(self) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        pages = (opener.open(f"http://{metrics_address(it)}/metrics") for it in self.cluster.nodes)
        return sum(int(count) for page in pages for count in REQUESTS.findall(page.read().decode()))

    def idle_requests_per_second(self) -> float:
        before = self.requests()
        time.sleep(IDLE_SECONDS)
        return (self.requests() - before) / IDLE_SECONDS

    def jobs_per_second_of_one_key(self) -> float:
        self.klamm("produce @ -K :", "ann:job\n" * KEY_JOBS)
        wait_at_most(KEY_SECONDS, lambda: len(self.deliveries) >= KEY_JOBS)
        times = self.times("job")
        return (len(times) - 1) / (times[-1] - times[0])

    def seconds_until_redelivery(self, value: str) -> float:
        self.klamm("produce @ -K :", f"ann:{value}\n")
        wait_at_most(GIVE_UP_SECONDS, lambda: len(self.times(value)) >= 2)
        first, second, *_ = [*self.times(value), float("inf")]
        return second - first


def wait_at_most(seconds: float, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.1)


@contextmanager
def queue(run: Run, cluster: Cluster, partitions: int, command: list[str]) -> Iterator[Queue]:
    jobs = Queue(run, cluster)
    jobs.klamm(f"topic create @ --partitions {partitions} --replication-factor 3")
    jobs.klamm(
        "config alter --group @ --config share.delivery.order=key --config share.auto.offset.reset=earliest"
        f" --config share.record.lock.duration.ms={LOCK_SECONDS}s"
    )
    with ExitStack() as workers:
        for _ in range(WORKERS):
            worker = subprocess.Popen(
                [*command, cluster.addresses, jobs.name],
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
            )
            workers.callback(worker.wait)
            workers.callback(worker.kill)
            threading.Thread(target=jobs.follow, args=[worker], daemon=True).start()
        wait_for(lambda: jobs.member_count() == WORKERS, "the workers to join")
        time.sleep(SETTLING_SECONDS)
        yield jobs
    jobs.klamm("topic delete @")


def measure(run: Run, cluster: Cluster) -> None:
    for client, command in worker_commands(run.work).items():
        for partitions in 3, 12:
            with queue(run, cluster, partitions, command) as jobs:
                idle = jobs.idle_requests_per_second()
                rate = jobs.jobs_per_second_of_one_key()
            with queue(run, cluster, partitions, command) as jobs:
                killed = jobs.seconds_until_redelivery("die")
            with queue(run, cluster, partitions, command) as jobs:
                hanging = jobs.seconds_until_redelivery("hang") - LOCK_SECONDS
            print(
                f"{client:11}{partitions:3} partitions: {rate:4.0f} jobs/s of one key;"
                f" again {killed:.2f} s after a kill, and {hanging:z.2f} s after a lock;"
                f" {idle:.1f} requests/s while idle",
                flush=True,
            )
