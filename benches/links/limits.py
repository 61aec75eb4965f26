"""The measures with a fixed limit: the move of a group, the pause at a promotion, and an idle link."""

import itertools
import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from scale.bench import chunks, poll, timed, write_to_each
from scale.bulk_client import Connection
from versus.brokers import Broker, wait_for
from versus.measure import calm_down

from . import wire
from .bench import LINK, PARTITIONS, Bench, Row, client, verdict, wait_until_served

IDLE_PARTITIONS_PER_TOPIC = 10


@contextmanager
def steady_producer(bench: Bench, node: Broker, topic: str) -> Iterator[dict[str, float]]:
    """Sends 1,000 records/s. The dictionary has its figures after the block."""
    figures: dict[str, float] = {}
    command = bench.load("steady", node, topic)
    with client(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as producer:
        if not (producer.stdout and producer.stdout.readline()):
            raise SystemExit("the producer ended before it was warm")
        yield figures
        printed, _ = producer.communicate("stop\n")
        if producer.returncode:
            raise SystemExit(f"the producer ended with {producer.returncode}")
        figures |= json.loads(printed)


def wait_until_movable(bench: Bench, target: Broker, group: str) -> None:
    command = bench.command(target, "link", "status", LINK, "--group", group)
    wait_for(
        lambda: subprocess.run(command, capture_output=True).returncode == 0,
        f"group {group} to be ready to move",
    )


def within_three_seconds(measure: str, seconds: list[float]) -> Row:
    return Row(
        f"{measure}, longest of {len(seconds)}",
        f"{max(seconds):.2f} s",
        goal="≤ 3 s",
        reached=verdict(max(seconds) <= 3),
    )


def group_move(bench: Bench) -> Iterator[Row]:
    topic, seconds = bench.create("consumed"), []
    rounds = 2 * bench.sizes.rounds
    with bench.target() as target, steady_producer(bench, bench.source, topic):
        bench.link(target, topic)
        for number in range(rounds):
            group, printed = f"moving-{number}", bench.work / f"moving-{number}.txt"
            words = ("consume", topic, "--group", group, "--format", r"%o\n")
            command = bench.command(bench.source, *words)
            with (
                printed.open("w") as file,
                client(command, stdout=file, stderr=subprocess.DEVNULL) as consumer,
            ):
                wait_for(lambda: printed.stat().st_size > 0, "the consumer's first record")
                # The link reads offsets every second. Each round stops at another point of it.
                time.sleep(number / rounds)
                consumer.send_signal(signal.SIGINT)
                consumer.wait()
            seconds.append(timed(lambda: wait_until_movable(bench, target, group)))
            # Fails if no offset was copied, which would take no time.
            bench.klamm(target, "group", "describe", group)
    yield within_three_seconds("a stopped group can move", seconds)


def promotion(bench: Bench) -> Iterator[Row]:
    pauses = []
    for number in range(bench.sizes.rounds):
        topic = bench.create(f"forwarded-{number}")
        with bench.target() as target:
            bench.link(target, topic, "--forward-writes")
            wait_until_served(target, topic)
            with steady_producer(bench, target, topic) as figures:
                bench.klamm(target, "link", "promote", LINK, "--quiet-for", "1s")
            with Connection(target.port) as connection:
                stored = sum(wire.ends(connection, topic, PARTITIONS))
        if stored != figures["records"]:
            raise SystemExit(f"the target has {stored} records instead of {figures['records']}")
        pauses.append(figures["pause"])
    yield within_three_seconds("pause of a producer at a promotion", pauses)


def idle(bench: Bench) -> Iterator[Row]:
    """Each partition has a record, and each group has offsets in one topic."""
    sizes, width = bench.sizes, IDLE_PARTITIONS_PER_TOPIC
    topics = [f"idle-{number}" for number in range(sizes.idle_partitions // width)]
    groups = [f"idle-{number}" for number in range(sizes.idle_groups)]
    with Connection(bench.source.port) as connection:
        for some in chunks(topics, 100):
            connection.create(some, width, only_on=1)
            wait_until_served(bench.source, some[-1], width)
        write_to_each([bench.source], itertools.product(topics, range(width)))
        for group, topic in zip(groups, itertools.cycle(topics)):
            wait_for(lambda: wire.commit(connection, group, topic, width, 1), "a commit")
    with bench.target() as target:
        bench.link(target, "idle-.*", "--groups", "idle-.*")

        def has_all() -> bool:
            status = bench.klamm(target, "link", "status", LINK)
            return (
                len(status["topics"]) == len(topics)
                and status["is_first_copy_complete"]
                and len(bench.klamm(target, "group", "list")) == len(groups)
            )

        poll(has_all, "the copy of all partitions and groups", 1)
        calm_down()
        before = target.cpu_seconds()
        seconds = timed(lambda: time.sleep(sizes.seconds))
        percent = 100 * (target.cpu_seconds() - before) / seconds
    yield Row(
        f"{sizes.idle_partitions:,} idle partitions and {sizes.idle_groups:,} groups",
        f"{percent:.1f} % of a core",
        goal="≤ 5 %",
        reached=verdict(percent <= 5),
    )


PARTS = {"group": group_move, "promotion": promotion, "idle": idle}
