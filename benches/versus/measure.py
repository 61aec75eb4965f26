"""Runs rows with `klamm bench` and collects the results."""

import json
import os
import shlex
import signal
import subprocess
import time

from .rows import COLD, IDLE, PARTITIONS, START

PREFIX = "bench-partitions"


class Generator:
    """Runs `klamm bench` and returns its parsed JSON output."""

    def __init__(self, binary, settings):
        self.binary, self.settings = binary, settings

    def __call__(self, workload, *options, rounds=None, longer=1.0, tail=()):
        s = self.settings
        command = [
            str(self.binary),
            "bench",
            *shlex.split(workload),
            *options,
            "--rounds",
            str(rounds or s.rounds),
            "--seconds",
            str(s.seconds * longer),
            "--warmup",
            str(s.warmup * longer),
            "--output",
            "json",
            *tail,
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            how = (
                f"ended with {done.returncode}"
                if done.returncode > 0
                else f"was killed by signal {-done.returncode}"
            )
            raise SystemExit(f"{shlex.join(command)} {how}\n{done.stderr}")
        return json.loads(done.stdout)


def warm_up(generator, brokers, options=""):
    """Lets Kafka's JIT compiler warm up before the first measurement."""
    for broker in (broker for broker in brokers if broker.name == "kafka"):
        for workload in (
            "produce --partitions 4",
            "produce --records 16 --record-size 1KiB --partitions 4",
            "fetch",
            "end-to-end",
        ):
            generator(f"{workload} {options}", "--bootstrap-server", broker.address, rounds=1)


def warm_up_until_steady(generator, row, brokers):
    """Three JVMs that share a few cores need minutes to compile: repeats a load while Kafka still gets faster."""
    for broker in (broker for broker in brokers if broker.name == "kafka"):
        rates = [0.0, 0.0]
        for _ in range(1 if generator.settings.quick else 10):
            answer = generator(row.command, "-b", broker.address, rounds=1, longer=4)
            rates.append(answer["brokers"][0]["median"]["requests_per_second"])
            print(f"  {rates[-1]:.0f} requests/s", flush=True)
            if rates[-1] < 1.1 * rates[-3]:
                break


def workload_of(row, settings):
    return row.quick if settings.quick and row.quick else row.command


def compare(generator, row, brokers, results):
    """Runs one row on all brokers in alternation. Returns the results by broker name."""
    workload = workload_of(row, generator.settings)
    if row.half_of:
        medians = results[row.half_of]["kafka"]["median"]
        peak = medians.get("requests_per_second") or medians["transaction_requests_per_second"]
        workload = workload.format(rate=max(1, round(peak / 2)))
    chosen = [broker for broker in brokers if broker.name in row.brokers]
    addresses = [f"{broker.name}={broker.address}" for broker in chosen]
    where = ["--compare", *addresses] if len(chosen) > 1 else ["--bootstrap-server", *addresses]
    answer = generator(workload, *where, longer=row.longer)
    return {
        "title": answer["title"],
        "labels": answer["labels"],
        **{broker["name"]: broker for broker in answer["brokers"]},
    }


def start_once(generator, broker, *options):
    """Runs one round of `bench start` for one broker."""
    answer = generator(
        "start",
        "--bootstrap-server",
        broker.address,
        "--log",
        str(broker.log),
        *options,
        rounds=1,
        tail=("--", *broker.command()),
    )
    return answer["brokers"][0]["rounds"][0]


def summary(rounds):
    """Median, minimum and maximum of each figure, in the format of `klamm bench`."""
    keys = sorted({key for figures in rounds for key in figures})
    values = {key: sorted(figures[key] for figures in rounds if key in figures) for key in keys}
    middle = {key: (v[len(v) // 2] + v[(len(v) - 1) // 2]) / 2 for key, v in values.items()}
    return {
        "median": middle,
        "min": {k: v[0] for k, v in values.items()},
        "max": {k: v[-1] for k, v in values.items()},
        "rounds": rounds,
    }


def starts(generator, brokers):
    """Measures the startup of each broker in turn, with a new data directory each time."""
    rounds = {broker.name: [] for broker in brokers}
    for _ in range(generator.settings.rounds):
        for broker in brokers:
            broker.format()
            rounds[broker.name].append(start_once(generator, broker))
    return {
        "title": START.title,
        **{name: summary(figures) for name, figures in rounds.items()},
    }


def idle(generator, brokers):
    """Measures idle connections on a new broker: a used one would reuse old memory for them."""
    rounds = {broker.name: [] for broker in brokers}
    for _ in range(generator.settings.slow_rounds):
        for broker in brokers:
            broker.format()
            broker.start()
            answer = generator(
                workload_of(IDLE, generator.settings),
                "--bootstrap-server",
                broker.address,
                rounds=1,
            )
            rounds[broker.name].append(answer["brokers"][0]["rounds"][0])
            broker.kill()
    return {
        "title": IDLE.title,
        **{name: summary(figures) for name, figures in rounds.items()},
    }


def evict(folder):
    """Removes the files below a folder from the page cache. Pages that a process has mapped would stay: stop the broker first."""
    for file in (path for path in folder.rglob("*") if path.is_file()):
        descriptor = os.open(file, os.O_RDONLY)
        os.fsync(descriptor)
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(descriptor)


def cold_round(generator, broker, mib):
    """MiB/s of consumers that read one partition, for 1 and 10 of them at once. Records of 64 KiB cost the consumers little."""

    def client(*arguments, **options):
        return subprocess.Popen(
            [str(generator.binary), *arguments, "--bootstrap-server", broker.address],
            **options,
        )

    def succeed(processes):
        if any([process.wait() for process in processes]):
            raise SystemExit(f"a client of {broker.name} failed")

    broker.format()
    broker.start()
    succeed(
        [
            client(
                "topic",
                "create",
                "cold",
                "--partitions",
                "1",
                stdout=subprocess.DEVNULL,
            )
        ]
    )
    producer = client("produce", "cold", stdin=subprocess.PIPE)
    for number in range(mib << 4):
        producer.stdin.write(b"%0*d\n" % ((64 << 10) - 1, number))
    producer.stdin.close()
    succeed([producer])
    figures = {}
    for consumers in (1, 10):
        broker.kill()
        evict(broker.data)
        broker.start()
        begin = time.monotonic()
        succeed(
            [
                client(
                    "consume",
                    "cold",
                    "--from-beginning",
                    "--exit-at-end",
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                )
                for _ in range(consumers)
            ]
        )
        figures[f"mib_per_second_of_{consumers}"] = consumers * mib / (time.monotonic() - begin)
    broker.kill()
    return figures


def cold(generator, brokers):
    mib = 128 if generator.settings.quick else 512
    rounds = {broker.name: [] for broker in brokers}
    for _ in range(generator.settings.slow_rounds):
        for broker in brokers:
            rounds[broker.name].append(cold_round(generator, broker, mib))
    return {
        "title": COLD.title,
        **{name: summary(figures) for name, figures in rounds.items()},
    }


def many_partitions(generator, broker):
    """Runs one round on one broker.

    Measures memory as partitions are added, then the time until all partitions are available
    after a kill -9 and after a clean stop.
    """
    broker.format()
    broker.adopt(int(start_once(generator, broker, "--end", "leave")["pid"]))
    memory, have = [], 0
    for count in generator.settings.partitions:
        answer = generator(
            "partitions --keep --write --per-topic 1000",
            "--bootstrap-server",
            broker.address,
            "--prefix",
            f"{PREFIX}-{count}",
            "--count",
            str(count - have),
            rounds=1,
        )
        figures = answer["brokers"][0]["rounds"][0]
        have = count
        memory.append(
            [
                count,
                figures["anonymous_mib"],
                figures["rss_mib"],
                figures["maps"],
                figures["descriptors"],
            ]
        )
    broker.kill(signal.SIGKILL)
    os.sync()
    awaited = ("--await", f"{PREFIX}={have}", "--end", "stop")
    killed = start_once(generator, broker, *awaited)
    stopped = start_once(generator, broker, *awaited)
    return {
        "partitions": have,
        "anonymous_mib": memory[-1][1],
        "ready_after_kill_ms": killed["ready_ms"],
        "ready_after_stop_ms": stopped["ready_ms"],
        "stop_ms": stopped["stop_ms"],
    }, memory


def partitions(generator, brokers):
    rounds, memory = {broker.name: [] for broker in brokers}, {}
    for _ in range(generator.settings.slow_rounds):
        for broker in brokers:
            figures, grown = many_partitions(generator, broker)
            rounds[broker.name].append(figures)
            memory[broker.name] = grown
    return {
        "title": PARTITIONS.title,
        "memory": memory,
        **{name: summary(figures) for name, figures in rounds.items()},
    }
