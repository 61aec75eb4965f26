"""Runs Kafka's command-line tools and returns their output."""

import os
import re
import subprocess
from pathlib import Path

from suite import unique

BOOTSTRAP = os.environ["BOOTSTRAP"]
ADDRESSES = os.environ.get("ADDRESSES", BOOTSTRAP)  # all nodes, because any one may be down
WORK = Path(os.environ["WORK"])
DATA = Path(os.environ["BROKER_DATA"])
JAVA = [
    "java",
    "-Xmx256m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    # The compression libraries otherwise cause warnings in the output that the tests compare.
    "--enable-native-access=ALL-UNNAMED",
    "--sun-misc-unsafe-memory-access=allow",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
]
JARS = ":".join(sorted(map(str, Path(os.environ["KAFKA_JARS"]).glob("*.jar"))))
# The JVM's ahead-of-time cache. It shortens the start of each tool.
LOADED = WORK / "tools.aot"
LIMIT = 120
CLASSES = {
    "acls": "AclCommand",
    "broker-api-versions": "BrokerApiVersionsCommand",
    "client-metrics": "ClientMetricsCommand",
    "cluster": "ClusterTool",
    "configs": "ConfigCommand",
    "console-consumer": "consumer.ConsoleConsumer",
    "console-producer": "ConsoleProducer",
    "console-share-consumer": "consumer.ConsoleShareConsumer",
    "consumer-groups": "consumer.group.ConsumerGroupCommand",
    "consumer-perf": "ConsumerPerformance",
    "delegation-tokens": "DelegationTokenCommand",
    "delete-records": "DeleteRecordsCommand",
    "dump-log": "DumpLogSegments",
    "e2e-latency": "EndToEndLatency",
    "features": "FeatureCommand",
    "get-offsets": "GetOffsetShell",
    "groups": "GroupsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "metadata-quorum": "MetadataQuorumCommand",
    "producer-perf": "ProducerPerformance",
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "share-groups": "consumer.group.ShareGroupCommand",
    "topics": "TopicCommand",
    "transactions": "TransactionsCommand",
    "verifiable-consumer": "VerifiableConsumer",
    "verifiable-producer": "VerifiableProducer",
}


def command(tool: str, *words: str, bootstrap: bool = True) -> list:
    main = f"org.apache.kafka.tools.{CLASSES[tool]}"
    where = ["--bootstrap-server", ADDRESSES] if bootstrap else []
    options = [*words, *where] if tool == "cluster" else [*where, *words]  # its verb comes first
    return [*JAVA, f"-XX:AOTCache={LOADED}", "-cp", JARS, main, *map(str, options)]


def run(tool: str, *words: str, given: str = "", status: int = 0, bootstrap: bool = True) -> str:
    """Returns the tool's stdout and stderr. The exit status must be `status`."""
    done = subprocess.run(
        command(tool, *words, bootstrap=bootstrap),
        input=given,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=LIMIT,
    )
    print(f"$ kafka-{tool} {' '.join(map(str, words))}\n{done.stdout[-4000:]}")
    assert done.returncode == status, (
        f"kafka-{tool} exited with {done.returncode}, not {status}: {done.stdout[-300:]}"
    )
    return done.stdout


def quicken() -> None:
    """Creates the ahead-of-time cache by running one tool that loads the commonly used classes."""
    words = command("consumer-groups", "--list")
    words = [word.replace("-XX:AOTCache=", "-XX:AOTCacheOutput=") for word in words]
    subprocess.run(words, capture_output=True, timeout=LIMIT, check=True)


def has(text: str, *patterns: str) -> None:
    """Asserts that each regular expression matches somewhere in `text`."""
    for pattern in patterns:
        assert re.search(pattern, text, re.MULTILINE), f"no {pattern!r} in {text[-400:]!r}"


def made(stem: str, partitions: int = 1, *configs: str) -> str:
    topic = unique(stem)
    words = [word for config in configs for word in ("--config", config)]
    has(
        run("topics", "--create", "--topic", topic, "--partitions", partitions, *words),
        f"^Created topic {topic}\\.$",
    )
    return topic


def produce(topic: str, lines, *words: str) -> None:
    run("console-producer", "--topic", topic, *words, given="".join(f"{line}\n" for line in lines))


def consume(topic: str, count: int, *words: str) -> list:
    printed = run(
        "console-consumer",
        "--topic",
        topic,
        "--from-beginning",
        "--max-messages",
        count,
        "--timeout-ms",
        30_000,
        *words,
    )
    has(printed, f"^Processed a total of {count} messages$")
    return [
        line
        for line in printed.splitlines()
        if not line.startswith(("Processed a total", "The consumer rebalance protocol"))
    ]


def file(name: str, text: str) -> Path:
    path = WORK / unique(name)
    path.write_text(text)
    return path
