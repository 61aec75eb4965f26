"""Runs klamm's commands against the source or the target, and waits for the states of a link."""

import json
import os
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import topics
from patience import PATIENCE, eventually
from suite import equal

SOURCE, TARGET = topics.BOOTSTRAP, os.environ["TARGET_BOOTSTRAP"]
SOURCE_CONTROL, TARGET_CONTROL = "BROKER_CONTROL", "TARGET_CONTROL"
SOURCE_DATA = Path(os.environ["SOURCE_DATA"])
# All that the commands have printed.
printed: list[str] = []


def run(*words: object, given: str = "") -> subprocess.CompletedProcess[str]:
    command = [os.environ["KLAMM"], *map(str, words)]
    done = subprocess.run(command, input=given, capture_output=True, text=True)
    printed.append(done.stdout + done.stderr)
    return done


def attempt(*words: object, at: str = TARGET, given: str = "") -> subprocess.CompletedProcess[str]:
    return run(*words, "--bootstrap-server", at, "--timeout", PATIENCE, given=given)


def klamm(*words: object, at: str = TARGET, given: str = "") -> str:
    done = attempt(*words, at=at, given=given)
    assert done.returncode == 0, f"{words} exited with status {done.returncode}: {done.stderr}"
    return done.stdout


def answer(*words: object, at: str = TARGET) -> Any:
    return json.loads(klamm(*words, "--output", "json", at=at))


def rejection(*words: object, given: str = "") -> str:
    """The error of a command that must fail."""
    done = attempt(*words, given=given)
    equal(1, done.returncode, f"exit code of {words}, which printed {done.stdout + done.stderr!r}")
    return done.stderr


def contains(text: str, words: str) -> None:
    assert words in text, f"expected {words!r} in {text!r}"


def create(topic: str, partitions: int = 1, **config: str) -> str:
    """Creates a topic at the source, and waits until it has a leader."""
    topics.create(topic, partitions, SOURCE, **config)
    eventually(f"the source has {topic}", lambda: len(topics.partitions(topic)) == partitions)
    topics.offsets(topic)
    return topic


def write_batch(topic: str, numbers: range, stem: str = "v") -> None:
    """Writes one batch to the source, in which each number is a key."""
    lines = "".join(f"{number}:{stem}{number}\n" for number in numbers)
    klamm("produce", topic, "-K", ":", "--linger-ms", 10_000, at=SOURCE, given=lines)


def segment(topic: str, partition: int = 0) -> Path:
    """The log file at the source that begins at offset 0."""
    return SOURCE_DATA / f"{topic}-{partition}" / f"{0:020}.log"


def records(topic: str, at: str) -> list[topics.Record]:
    """All committed records, by partition and offset."""
    with closing(topics.Reader(topic, at)) as reader:
        return sorted(reader.read(), key=lambda it: (it.partition, it.offset))


class Link:
    """Copies the topics and groups whose names begin with its own name.

    It is paused at the end of a `with` block, so that it does not slow down later tests.
    """

    def __init__(self, name: str, *options: object, source: tuple = ("--from", SOURCE)) -> None:
        self.name, self.source = name, source
        patterns = ("--topics", f"{name}.*", "--groups", f"{name}.*")
        self.creation = ("link", "create", name, *source, *patterns, *options)

    def __enter__(self) -> Link:
        klamm(*self.creation)
        return self

    def __exit__(self, failure: type | None, *_: object) -> None:
        if failure:
            print(attempt("link", "status", self.name, "--partitions").stdout)
        attempt("link", "alter", self.name, "--pause")

    def status(self) -> dict:
        return answer("link", "status", self.name)

    def partitions(self, topic: str) -> list[dict]:
        """Empty while the mirror does not exist."""
        mirrors = (it for it in self.status()["topics"] if it["name"] == topic)
        return [partition for mirror in mirrors for partition in mirror["partitions"]]

    def reaches_the_end(self, *names: str) -> None:
        """Waits until these mirrors have all that the source has now."""
        for topic in names:
            ends = topics.offsets(topic, SOURCE, committed=False)

            def has_all() -> bool:
                own = {it["partition"]: it["end"] for it in self.partitions(topic)}
                return all(own.get(number, -1) >= end for number, end in ends.items())

            eventually(f"the mirror of {topic} reaches {ends}", has_all)

    def stops(self, topic: str, reason: str) -> None:
        def is_stopped() -> bool:
            return any(
                it["is_stopped"] and reason in it["problem"] for it in self.partitions(topic)
            )

        eventually(f"the mirror of {topic} stops with {reason!r}", is_stopped)

    def lets_move(self, group: str) -> None:
        words = ("link", "status", self.name, "--group", group)
        eventually(f"group {group} can move", lambda: attempt(*words).returncode == 0)

    def pause(self) -> None:
        klamm("link", "alter", self.name, "--pause")
        eventually("the link is paused", lambda: self.status()["state"] == "paused")

    def resume(self) -> None:
        klamm("link", "alter", self.name, "--resume")

    def verify(self, *names: str) -> None:
        """Requires that `klamm link verify` has compared something in each topic, and found no difference."""
        found = answer("link", "verify", self.name, *self.source, "--topics", *names)
        got = {it["topic"]: it["equal"] and it["batches"] + it["keys"] > 0 for it in found}
        equal(dict.fromkeys(names, True), got, "equal topics")

    def promote(self) -> None:
        klamm("link", "promote", self.name, "--quiet-for", "1s", "--max-wait", f"{PATIENCE}s")
