"""Runs the tests with Apache Kafka's command-line tools and checks their output."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "python"))

import admin  # noqa: E402
import console  # noqa: E402
import consumer_groups  # noqa: E402
import guarded  # noqa: E402
import load  # noqa: E402
import nodes  # noqa: E402
import share_groups  # noqa: E402
import throttles  # noqa: E402
import tool  # noqa: E402
from suite import Suite  # noqa: E402


def main() -> None:
    tool.quicken()
    suite = Suite("kafka-tools")
    for module in (console, admin, consumer_groups, share_groups, load, guarded, nodes, throttles):
        for name, check in module.PROMISES.items():
            suite.promise(name, check, needs=getattr(module, "NEEDS", {}).get(name))


main()
