"""Flink: Kafka source -> balances in keyed state -> exactly-once Kafka sink.

`kill9` kills all nodes at once. Each payment must have one result, with the balance that follows
from the payments before it.
"""

import json
import os
import urllib.request
from collections import Counter
from pathlib import Path

import topics
from patience import PATIENCE, eventually
from program import WORK, Program
from suite import QUICK, control, equal

PAYMENTS = 1_000 if QUICK else 10_000  # in each step of a test
ACCOUNTS = 50
PARTITIONS = 4
PORT = int(os.environ["PORT"])
SETTINGS = {
    "parallelism.default": 2,
    "execution.checkpointing.interval": "2s",
    "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
    "restart-strategy.type": "fixed-delay",
    "restart-strategy.fixed-delay.attempts": 100,
    "io.tmp.dirs": WORK,
    "web.tmpdir": WORK,
    # After a stop, Flink waits this long for a request for the result.
    "rest.async.store-duration": "1s",
    "rest.bind-port": PORT,
    "blob.server.port": PORT + 1,
    **dict.fromkeys(("rest.address", "rest.bind-address"), "127.0.0.1"),
    **dict.fromkeys(("jobmanager.bind-host", "taskmanager.bind-host"), "127.0.0.1"),
}
# The recipe in docs/works-with.md. It is longer than a test, so only Flink can end a transaction.
TIMEOUT = {"sink.transaction.timeout.ms": 900_000}


def ask(path: str, body: dict | None = None) -> dict:
    """Sends a request to Flink's REST API."""
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(f"http://127.0.0.1:{PORT}{path}", data, PATIENCE) as response:
        return json.load(response)


class Job:
    """Balances.java with its topics, and the results that its input requires."""

    def __init__(self, name: str) -> None:
        self.name, self.folder = name, WORK / name
        self.input = topics.create(f"{name}.payments", PARTITIONS, replicas=-1)
        self.output = topics.create(f"{name}.balances", PARTITIONS, replicas=-1)
        # Kafka lists a new topic some time after its response.
        eventually("the output exists", lambda: len(topics.partitions(self.output)) == PARTITIONS)
        self.reader = topics.Reader(self.output)
        self.balances, self.expected = Counter(), []

    def start(self, settings: dict = TIMEOUT, restore: Path | None = None) -> None:
        settings = SETTINGS | settings | {"execution.checkpointing.dir": self.folder.as_uri()}
        if restore:
            settings["execution.state-recovery.path"] = restore.as_uri()
        self.program = Program(
            self.name,
            "klamm.frameworks.Balances",
            topics.BOOTSTRAP,
            self.name,
            *(f"{key}={value}" for key, value in settings.items()),
            jars=os.environ["FLINK"],
        )

    def pay(self, count: int = PAYMENTS) -> None:
        records = []
        for number in range(len(self.expected), len(self.expected) + count):
            account, amount = f"account-{number * 7 % ACCOUNTS}", 1 + number % 97
            self.balances[account] += amount
            records.append((account, f"{account},{number},{amount}", 0))
            self.expected.append(f"{account},{number},{amount},{self.balances[account]}")
        topics.write(self.input, records)

    def pay_until_a_transaction_is_open(self) -> None:
        def is_open() -> bool:
            self.program.check()
            self.pay(ACCOUNTS)
            written = topics.offsets(self.output, committed=False)
            return any(end < written[part] for part, end in topics.offsets(self.output).items())

        eventually("a transaction is open", is_open)

    def catches_up(self) -> None:
        def has_all() -> bool:
            self.program.check()
            ids = {record.value.split(",")[1] for record in self.reader.read()}
            return len(ids) == len(self.expected)

        eventually(f"results of {len(self.expected)} payments", has_all)

    def stop_with_savepoint(self) -> Path:
        before = set(self.folder.glob("savepoint-*"))
        (job,) = ask("/jobs")["jobs"]
        ask(f"/jobs/{job['id']}/stop", {"targetDirectory": self.folder.as_uri()})
        equal(0, self.program.process.wait(PATIENCE), f"exit status, see {self.program.log}")
        (savepoint,) = set(self.folder.glob("savepoint-*")) - before
        return savepoint

    def last_checkpoint(self) -> Path:
        complete = (path.parent for path in self.folder.glob("*/chk-*/_metadata"))
        return max(complete, key=lambda path: int(path.name.removeprefix("chk-")))

    def finish(self) -> None:
        """Adds more payments, stops the job, and compares all results."""
        self.pay()
        self.catches_up()
        # Flink does not need the group's offsets, but tools that show the lag do.
        ends = {(self.input, part): end for part, end in topics.offsets(self.input).items()}
        eventually("the offsets are committed", lambda: topics.committed(self.name) == ends)
        self.stop_with_savepoint()
        topics.settled(self.output)
        got = [record.value for record in self.reader.read()]
        equal([], list(Counter(self.expected) - Counter(got)), "missing results")
        equal([], list(Counter(got) - Counter(self.expected)), "wrong or duplicate results")
        equal(by_account(self.expected), by_account(got), "order of each account's results")


def by_account(results: list[str]) -> list[str]:
    return sorted(results, key=lambda result: result.split(",")[0])


def working(name: str) -> Job:
    """A job that has committed results, and has more in an open transaction."""
    job = Job(name)
    job.pay()
    job.start()
    job.catches_up()
    job.pay_until_a_transaction_is_open()
    return job


def savepoint_all_kill9() -> None:
    job = working("savepoint")
    savepoint = job.stop_with_savepoint()
    job.pay()
    control("kill9")
    control("start")
    job.start(restore=savepoint)
    job.finish()


def running_all_kill9() -> None:
    job = working("running")
    control("kill9")
    control("start")
    job.finish()


def checkpoint_all_kill9() -> None:
    job = working("checkpoint")
    job.program.kill9()
    control("kill9")
    control("start")
    job.start(restore=job.last_checkpoint())
    job.finish()


def default_timeout() -> None:
    job = Job("default-timeout")
    job.pay(ACCOUNTS)
    job.start({"restart-strategy.type": "none"})
    equal(1, job.program.process.wait(PATIENCE), f"exit status, see {job.program.log}")
    for words in ("transaction.timeout.ms = 3600000", "transaction timeout is larger than the max"):
        assert words in job.program.said(), f"{words!r} is not in {job.program.log}"
    ends = topics.offsets(job.output, committed=False)
    equal(0, sum(ends.values()), "records in the output")


PROMISES = {
    "savepoint-all-kill9": savepoint_all_kill9,
    "running-all-kill9": running_all_kill9,
    "checkpoint-all-kill9": checkpoint_all_kill9,
    "default-timeout": default_timeout,
}
NEEDS = dict.fromkeys(PROMISES, "transactions")
