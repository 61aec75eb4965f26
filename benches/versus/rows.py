"""The benchmark table: the loads, their units and klamm's targets.

A row is one load. It gives one or more figures; each may have a target, relative to Kafka in the same run or absolute.
"""

from dataclasses import dataclass, field

HIGHER, LOWER = "higher", "lower"


@dataclass(frozen=True)
class Target:
    """`klamm ÷ kafka` (or klamm's own figure, if absolute) must be at least, or at most, `bound`."""

    bound: float
    absolute: bool = False


@dataclass(frozen=True)
class Figure:
    """One number of a row: its key, its unit, the better direction and the target."""

    key: str
    unit: str
    better: str
    target: Target | None = None
    # The label in the table, if it differs from the unit.
    label: str = ""


@dataclass(frozen=True)
class Row:
    """One load. `command` goes to `klamm bench`; `{rate}` becomes half of Kafka's peak in the row `half_of`."""

    id: str
    title: str
    family: str
    command: str
    figures: tuple[Figure, ...]
    half_of: str = ""
    brokers: tuple[str, ...] = ("kafka", "klamm", "floor")
    # Factor on warm-up and measured seconds.
    longer: float = 1.0
    # Alternatives for `--quick`.
    quick: str = ""


def counted(number, noun):
    return f"{number} {noun}{'s' if number > 1 else ''}"


def at_least(times):
    return Target(times)


def at_most(times):
    return Target(times)


def at_most_absolute(bound):
    return Target(bound, absolute=True)


THROUGHPUT, LATENCY, MEMORY, CLUSTER = "throughput", "latency", "memory", "cluster"
DEFAULTS, GROUPS = "defaults", "groups"
BROKERS = ("kafka", "klamm")

ROWS = (
    Row(
        "api-versions",
        "ApiVersions, 4 connections",
        THROUGHPUT,
        "api-versions --connections 4",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(5)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(1 / 5)),
        ),
    ),
    Row(
        "api-versions-1",
        "ApiVersions, 1 connection, depth 5",
        THROUGHPUT,
        "api-versions --connections 1 --depth 5",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(5)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(1 / 5)),
        ),
    ),
    Row(
        "produce-small",
        "Produce, one 100 B record per request, 4 connections, 64 partitions",
        THROUGHPUT,
        "produce --connections 4 --partitions 64",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(8)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(1 / 8)),
        ),
    ),
    Row(
        "produce-small-1",
        "Produce, one 100 B record per request, 1 connection, depth 5",
        THROUGHPUT,
        "produce --connections 1 --depth 5 --partitions 64",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(4)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(1 / 8)),
        ),
    ),
    Row(
        "produce-16k-1",
        "Produce, 16 × 1 KiB per request, 1 connection",
        THROUGHPUT,
        "produce --records 16 --record-size 1KiB --connections 1 --partitions 64",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(4)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.3)),
        ),
    ),
    Row(
        "produce-16k",
        "Produce, 16 × 1 KiB per request, 4 connections",
        THROUGHPUT,
        "produce --records 16 --record-size 1KiB --connections 4 --partitions 64",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(3)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.3)),
        ),
    ),
    Row(
        "produce-256k",
        "Produce, 256 × 1 KiB per request, 4 connections and partitions",
        THROUGHPUT,
        "produce --records 256 --record-size 1KiB --connections 4 --partitions 4",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.3)),
        ),
    ),
    Row(
        "produce-idempotent",
        "The same with an idempotent producer",
        THROUGHPUT,
        "produce --records 256 --record-size 1KiB --connections 4 --partitions 4 --idempotent",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.3)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "transactions",
        "Transactions of 100 × 1 KiB, 8 producers",
        THROUGHPUT,
        "transactions",
        (
            Figure("transaction_records_per_second", "records/s", HIGHER, at_least(5)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.3)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "fetch-1m",
        "Fetch from the page cache, 1 MiB per request, 1 connection",
        THROUGHPUT,
        "fetch --max-bytes 1MiB",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(1.2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.7)),
        ),
    ),
    Row(
        "fetch-committed",
        "The same at read_committed",
        THROUGHPUT,
        "fetch --max-bytes 1MiB --committed",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(1.2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.7)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "fetch-16k",
        "Fetch from the page cache, 16 KiB per request, 1 connection",
        THROUGHPUT,
        "fetch --max-bytes 16KiB",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.7)),
        ),
    ),
    Row(
        "flush",
        "On disk before the response, one 100 B record per request, 8 connections",
        THROUGHPUT,
        "flush --connections 8",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(10)),
            Figure("p99_us", "p99 µs", LOWER),
        ),
        brokers=BROKERS,
    ),
    Row(
        "flush-64",
        "On disk before the response, over 64 partitions",
        THROUGHPUT,
        "flush --connections 8 --partitions 64",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(10)),
            Figure("p99_us", "p99 µs", LOWER),
        ),
        brokers=BROKERS,
    ),
    Row(
        "flush-512",
        "On disk before the response, over 512 partitions",
        THROUGHPUT,
        "flush --connections 8 --partitions 512",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(10)),
            Figure("p99_us", "p99 µs", LOWER),
        ),
        brokers=BROKERS,
    ),
    Row(
        "latency-small",
        "Latency of one 100 B record per request at half of Kafka's peak",
        LATENCY,
        "produce --connections 4 --partitions 64 --rate {rate}",
        (
            Figure("p50_us", "p50 µs", LOWER, at_most(0.4)),
            Figure("p99_us", "p99 µs", LOWER, at_most(0.5)),
        ),
        half_of="produce-small",
    ),
    Row(
        "latency-16k",
        "Latency of 16 × 1 KiB per request at half of Kafka's peak",
        LATENCY,
        "produce --records 16 --record-size 1KiB --connections 4 --partitions 64 --rate {rate}",
        (
            Figure("p50_us", "p50 µs", LOWER, at_most(0.4)),
            Figure("p99_us", "p99 µs", LOWER, at_most(0.5)),
        ),
        half_of="produce-16k",
    ),
    Row(
        "latency-transactions",
        "Commit of a transaction of 100 × 1 KiB at half of Kafka's peak, 8 producers",
        LATENCY,
        "transactions --rate {rate}",
        (
            Figure("commit_p50_us", "p50 µs", LOWER, at_most(1 / 4)),
            Figure("commit_p99_us", "p99 µs", LOWER, at_most(0.5)),
            Figure(
                "transaction_p50_us",
                "p50 µs from the first record",
                LOWER,
                at_most(1 / 4),
            ),
        ),
        half_of="transactions",
        brokers=BROKERS,
    ),
    Row(
        "end-to-end",
        "One record from producer to a waiting consumer",
        LATENCY,
        "end-to-end",
        (
            Figure("end_to_end_p50_us", "p50 µs", LOWER, at_most(0.3)),
            Figure("end_to_end_p99_us", "p99 µs", LOWER, at_most(0.3)),
        ),
    ),
    Row(
        "produce-one-partition",
        "Small produce over one partition, 4 connections",
        MEMORY,
        "produce --connections 4 --partitions 1",
        (Figure("cpu_us_per_request", "CPU µs/request", LOWER),),
        brokers=BROKERS,
    ),
    Row(
        "produce-3000",
        "Small produce over 3,000 partitions, 4 connections",
        MEMORY,
        "produce --connections 4 --partitions 3000",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(1)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(1)),
        ),
        brokers=BROKERS,
        longer=2.0,
        quick="produce --connections 4 --partitions 500",
    ),
)

# No settings at all: klamm acknowledges when a record is on disk, Kafka when it is in memory.
DEFAULT_ROWS = tuple(
    Row(
        f"defaults-{partitions}",
        f"One 100 B record per request, 4 connections, {counted(partitions, 'partition')}",
        DEFAULTS,
        f"produce --flush default --connections 4 --partitions {partitions}",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(1.5)),
            Figure("p50_us", "p50 µs", LOWER),
        ),
        brokers=BROKERS,
    )
    for partitions in (1, 64, 512)
)
# `command` has the partitions, the size of a record, and the number of records.
PERF_TEST_ROWS = tuple(
    Row(
        f"perf-test-{size}-{partitions}",
        f"`kafka-producer-perf-test`, {size} B, {counted(partitions, 'partition')}",
        DEFAULTS,
        f"{partitions} {size} {records}",
        (
            Figure("records_per_second", "records/s", HIGHER, at_least(1)),
            Figure("p99_ms", "p99 ms", LOWER, at_most(1)),
        ),
        brokers=BROKERS,
    )
    for size, records in ((100, 2_000_000), (1024, 300_000))
    for partitions in (1, 12)
)
# `command` has a load of the program in `clients/`, and the number of its clients.
CLIENT_ROWS = (
    Row(
        "synced-clients",
        "8 Go clients write one record after the other; Kafka with `flush.messages=1`",
        DEFAULTS,
        "synced 8",
        (
            Figure("per_second", "records/s", HIGHER, at_least(30)),
            Figure("p99_ms", "p99 ms", LOWER, at_most_absolute(2)),
        ),
        brokers=(*BROKERS, "redis"),
    ),
    Row(
        "commits",
        "1,000 groups commit an offset every second",
        DEFAULTS,
        "commits 1000",
        (
            Figure("p50_ms", "p50 ms", LOWER),
            Figure("p99_ms", "p99 ms", LOWER, at_most_absolute(10)),
        ),
        brokers=BROKERS,
    ),
    *(
        Row(
            f"queue-{workers}",
            f"Work queue, {counted(workers, 'worker')}",
            GROUPS,
            f"queue {workers}",
            (
                Figure("per_second", "records/s", HIGHER),
                Figure("cpu_us_per_record", "CPU µs/record", LOWER),
            ),
            brokers=(*BROKERS, "redis", "rabbitmq"),
        )
        for workers in (1, 10)
    ),
    Row(
        "queue-in-memory",
        "Work queue, 10 workers, neither broker waits for the disk",
        GROUPS,
        "queue-in-memory 10",
        (
            Figure("per_second", "records/s", HIGHER, at_least(4)),
            Figure("cpu_us_per_record", "CPU µs/record", LOWER, at_most(0.3)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "settle",
        "1,000 members join a consumer group with 1,000 partitions",
        GROUPS,
        "settle 1000",
        (
            Figure("seconds", "s until each has a partition", LOWER, at_most(0.5)),
            Figure(
                "allocated_kib_per_member", "KiB allocated per member", LOWER, at_most_absolute(4)
            ),
            Figure(
                "kib_per_member", "KiB of process growth per member", LOWER, at_most_absolute(4)
            ),
        ),
        brokers=BROKERS,
    ),
)

REPLICATED = "--replication-factor 3 --topic-config min.insync.replicas=2"

# Three nodes of each kind; every record is written by at least two of them before its acknowledgement.
CLUSTER_ROWS = (
    Row(
        "cluster-small",
        "Produce, one 100 B record per request, 4 connections, 64 partitions",
        CLUSTER,
        f"produce --connections 4 --partitions 64 {REPLICATED}",
        (
            Figure("requests_per_second", "requests/s", HIGHER, at_least(6)),
            Figure("cpu_us_per_request", "CPU µs/request", LOWER, at_most(0.2)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "cluster-16k",
        "Produce, 16 × 1 KiB per request, 4 connections",
        CLUSTER,
        f"produce --records 16 --record-size 1KiB --connections 4 --partitions 64 {REPLICATED}",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(2.5)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER),
        ),
        brokers=BROKERS,
    ),
    Row(
        "cluster-256k",
        "Produce, 256 × 1 KiB per request, 4 connections, 6 partitions",
        CLUSTER,
        f"produce --records 256 --record-size 1KiB --connections 4 --partitions 6 {REPLICATED}",
        (
            Figure("mib_per_second", "MiB/s", HIGHER, at_least(1.2)),
            Figure("cpu_s_per_gib", "CPU s/GiB", LOWER, at_most(0.6)),
        ),
        brokers=BROKERS,
    ),
    Row(
        "cluster-latency",
        "Latency of one 100 B record per request at half of Kafka's peak",
        CLUSTER,
        f"produce --connections 4 --partitions 64 --rate {{rate}} {REPLICATED}",
        (
            Figure("p50_us", "p50 µs", LOWER, at_most(0.4)),
            Figure("p99_us", "p99 µs", LOWER, at_most(0.2)),
        ),
        half_of="cluster-small",
        brokers=BROKERS,
    ),
    Row(
        "cluster-transactions",
        "Transactions of 100 × 1 KiB, 8 producers",
        CLUSTER,
        f"transactions {REPLICATED}",
        (Figure("transaction_records_per_second", "records/s", HIGHER, at_least(5)),),
        brokers=BROKERS,
    ),
)
FAILOVER = Row(
    "cluster-failover",
    "A leader is killed: time without an acknowledgement",
    CLUSTER,
    "",
    (
        Figure("python_median_ms", "ms, median, librdkafka", LOWER, at_most(0.1)),
        Figure("python_slowest_ms", "ms, slowest, librdkafka", LOWER, at_most_absolute(1000)),
        Figure("java_median_ms", "ms, median, Java", LOWER, at_most(0.1)),
        Figure("java_slowest_ms", "ms, slowest, Java", LOWER, at_most_absolute(1000)),
        Figure(
            "controller_ms", "ms, slowest, if it was the controller", LOWER, at_most_absolute(1500)
        ),
    ),
    brokers=BROKERS,
)
ROLLING = Row(
    "cluster-rolling",
    "All nodes restart one after the other: time without an acknowledgement",
    CLUSTER,
    "",
    (
        Figure("python_slowest_ms", "ms, slowest, librdkafka", LOWER, at_most_absolute(200)),
        Figure("java_slowest_ms", "ms, slowest, Java", LOWER, at_most_absolute(200)),
    ),
    brokers=BROKERS,
)
SILENCE = Row(
    "cluster-silence",
    "A leader stops answering: time without an acknowledgement",
    CLUSTER,
    "",
    (
        Figure("python_median_ms", "ms, median, librdkafka", LOWER, at_most(0.5)),
        Figure("java_median_ms", "ms, median, Java", LOWER, at_most(0.5)),
    ),
    brokers=BROKERS,
)
CLUSTER_IDLE = Row(
    "cluster-idle",
    "Three idle nodes",
    CLUSTER,
    "",
    (
        Figure("rss_mib", "RSS MiB", LOWER, at_most(1 / 15)),
        Figure("cpu_percent", "CPU %", LOWER, at_most(0.1)),
    ),
    brokers=BROKERS,
)

# Rows that start and stop the broker themselves; see `measure.py`.
START = Row(
    "start",
    "Start of an empty broker",
    MEMORY,
    "",
    (
        Figure("first_answer_ms", "ms to the first response", LOWER, at_most_absolute(50)),
        Figure("rss_mib", "idle RSS MiB", LOWER, at_most_absolute(16)),
        Figure("stop_ms", "ms to stop", LOWER, at_most(1)),
    ),
    brokers=BROKERS,
)
PARTITIONS = Row(
    "partitions",
    "10,000 partitions",
    MEMORY,
    "",
    (
        Figure("anonymous_mib", "anonymous MiB", LOWER, at_most_absolute(100)),
        Figure(
            "ready_after_kill_ms",
            "ms until ready after kill −9",
            LOWER,
            at_most_absolute(2000),
        ),
        Figure(
            "ready_after_stop_ms",
            "ms until ready after a clean stop",
            LOWER,
            at_most_absolute(500),
        ),
        Figure("stop_ms", "ms to stop", LOWER, at_most_absolute(1000)),
    ),
    brokers=BROKERS,
)
IDLE = Row(
    "idle",
    "10,000 idle connections",
    MEMORY,
    "idle --connections 10000",
    (
        Figure("anonymous_kib_per_connection", "KiB/connection", LOWER, at_most_absolute(8)),
        Figure("among_idle_p99_us", "p99 µs of another client", LOWER, at_most(1)),
        Figure("alone_p99_us", "p99 µs of another client, before", LOWER),
    ),
    brokers=BROKERS,
    quick="idle --connections 1000",
)
COLD = Row(
    "cold",
    "Cold reads: a topic from its beginning, not in the page cache",
    THROUGHPUT,
    "",
    (
        Figure("mib_per_second_of_1", "MiB/s, 1 consumer", HIGHER, at_least(1)),
        Figure("mib_per_second_of_10", "MiB/s, 10 consumers", HIGHER, at_least(1)),
    ),
    brokers=BROKERS,
)
TLS = Row(
    "tls",
    "TLS with librdkafka, records of 64 KiB, 4 partitions",
    THROUGHPUT,
    "",
    (
        Figure("produce_mib_per_second", "MiB/s produced", HIGHER, at_least(2)),
        Figure("produce_cpu_s_per_gib", "CPU s/GiB produced", LOWER, at_most(1)),
        Figure("fetch_mib_per_second", "MiB/s fetched", HIGHER, at_least(2)),
        Figure("fetch_cpu_s_per_gib", "CPU s/GiB fetched", LOWER, at_most(1)),
    ),
    brokers=BROKERS,
)
SPECIAL = (COLD, TLS, IDLE, START, PARTITIONS)
CLUSTER_SPECIAL = (CLUSTER_IDLE, FAILOVER, SILENCE, ROLLING)
EVERY_ROW = (
    *ROWS,
    *SPECIAL,
    *DEFAULT_ROWS,
    *PERF_TEST_ROWS,
    *CLIENT_ROWS,
    *CLUSTER_ROWS,
    *CLUSTER_SPECIAL,
)


@dataclass(frozen=True)
class Derived:
    """The ratio of one figure in two rows of the same broker: `numerator ÷ denominator`."""

    title: str
    key: str
    numerator: str
    denominator: str
    target: Target | None = None


DERIVED = (
    Derived(
        "CPU of small produce over 3,000 partitions ÷ over one",
        "cpu_us_per_request",
        "produce-3000",
        "produce-one-partition",
        Target(1.2, absolute=True),
    ),
    Derived(
        "CPU of idempotent produce ÷ not idempotent",
        "cpu_s_per_gib",
        "produce-idempotent",
        "produce-256k",
        Target(1.03, absolute=True),
    ),
    Derived(
        "CPU of a fetch at read_committed ÷ at read_uncommitted",
        "cpu_s_per_gib",
        "fetch-committed",
        "fetch-1m",
        Target(1.02, absolute=True),
    ),
)


@dataclass
class Settings:
    """The size of a run: rounds, durations and partition counts."""

    rounds: int = 5
    seconds: float = 5.0
    warmup: float = 3.0
    partitions: tuple[int, ...] = (1, 1_000, 3_000, 10_000)
    slow_rounds: int = 3
    quick: bool = field(default=False)

    @staticmethod
    def quickly():
        return Settings(
            rounds=2,
            seconds=2.0,
            warmup=1.0,
            partitions=(1, 200, 1_000),
            slow_rounds=1,
            quick=True,
        )
