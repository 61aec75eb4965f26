"""The loads, and the servers and figures of each."""

from dataclasses import dataclass, replace
from enum import Enum


class Section(Enum):
    CLUSTER_DEFAULTS = "Three nodes"
    DEFAULTS = "One node"
    MEMORY = "One node without fsync"
    CLUSTER = "The cost of replication"
    FAR = "Distant nodes"
    FAILURES = "Failures of a node"
    SIZE = "Memory, start and stop"
    SERVER = "Slow disks and little memory"


class Tool(Enum):
    """What creates the load."""

    BENCH = "klamm bench"
    PRODUCER = "kafka-producer-perf-test"
    CONSUMER = "kafka-consumer-perf-test"
    GO = "the program in clients/"
    OWN = "a function that starts its own servers"


@dataclass(frozen=True)
class Figure:
    key: str
    unit: str
    more_is_better: bool = False


@dataclass(frozen=True)
class Column:
    """A server under a load. `options` are added to the load, or to the topic of a tool of Kafka."""

    name: str
    server: str
    options: str = ""


KAFKA, KLAMM = Column("kafka", "kafka"), Column("klamm", "klamm")
FLOOR, DURABLE_FLOOR = Column("floor", "floor"), Column("floor", "durable-floor")
REDIS, RABBITMQ = Column("redis", "redis"), Column("rabbitmq", "rabbitmq")
ONE_REPLICA = Column("one-replica", "klamm", "--replication-factor 1")


@dataclass(frozen=True)
class Row:
    id: str
    title: str
    section: Section
    tool: Tool
    # The arguments of the tool.
    load: str
    figures: tuple[Figure, ...]
    columns: tuple[Column, ...] = (KAFKA, KLAMM)
    # Fewer rounds, because each takes long.
    is_slow: bool = False


REQUESTS = Figure("requests_per_second", "requests/s", True)
RECORDS = Figure("records_per_second", "records/s", True)
MIB = Figure("mib_per_second", "MiB/s", True)
CPU = Figure("cpu_us_per_request", "CPU µs/request")
CPU_PER_GIB = Figure("cpu_s_per_gib", "CPU s/GiB")
CPU_PER_RECORD = Figure("cpu_us_per_record", "CPU µs/record")
P50, P99 = Figure("p50_us", "p50 µs"), Figure("p99_us", "p99 µs")
P50_MS, P99_MS = Figure("p50_ms", "p50 ms"), Figure("p99_ms", "p99 ms")

# Kafka maps index files of 10 MiB, and the first write to each makes the kernel read ahead in it.
# With many new partitions, Kafka would do little else.
SMALL_INDEXES = "--config segment.index.bytes=65536"
SMALL = f"produce --connections 4 --partitions 64 {SMALL_INDEXES}"
MEDIUM = f"{SMALL} --records 16 --record-size 1KiB"
LARGE = "produce --connections 4 --partitions 4 --records 256 --record-size 1KiB"


def perf_test_title(size: str, partitions: int) -> str:
    return f"`kafka-producer-perf-test`, {size}, {partitions} partition{'s' * (partitions > 1)}"


PERF_TESTS = tuple(
    Row(
        f"perf-test-{size}-{partitions}",
        perf_test_title(name, partitions),
        Section.DEFAULTS,
        Tool.PRODUCER,
        f"{partitions} 1 {size} {records}",
        (RECORDS, P99_MS, CPU_PER_RECORD),
    )
    for name, size, records in (("100 B", 100, 1_500_000), ("1 KiB", 1024, 250_000))
    for partitions in (1, 12)
)
PERF_TESTS_FROM_MEMORY = tuple(
    replace(
        row,
        id=f"{row.id}-memory",
        section=Section.MEMORY,
        columns=(KAFKA, Column("klamm", "klamm", "--config flush=background")),
        is_slow=True,
    )
    for row in PERF_TESTS
)

SINGLE = (
    *PERF_TESTS,
    *PERF_TESTS_FROM_MEMORY,
    Row(
        "consumer-perf-test",
        "`kafka-consumer-perf-test`, 1 KiB, 12 partitions",
        Section.DEFAULTS,
        Tool.CONSUMER,
        "12 1000000",
        (RECORDS, CPU_PER_RECORD),
        is_slow=True,
    ),
    Row(
        "synced-clients",
        "8 Go clients wait for each record, 64 partitions; Kafka with `flush.messages=1`",
        Section.DEFAULTS,
        Tool.GO,
        "synced 8",
        (RECORDS, P99_MS, CPU_PER_RECORD),
        (KAFKA, KLAMM, REDIS),
    ),
    Row(
        "commits",
        "1,000 groups of Go clients commit an offset every second",
        Section.DEFAULTS,
        Tool.GO,
        "commits 1000",
        (P50_MS, P99_MS),
        is_slow=True,
    ),
    Row(
        "queue",
        "Work queue, 10 Go clients, 1 partition",
        Section.DEFAULTS,
        Tool.GO,
        "queue 10",
        (RECORDS, CPU_PER_RECORD),
        (KAFKA, KLAMM, REDIS, RABBITMQ),
        is_slow=True,
    ),
    Row(
        "durable-small",
        "One 100 B record per request",
        Section.DEFAULTS,
        Tool.BENCH,
        f"{SMALL} --flush default",
        (REQUESTS, P99),
        (KAFKA, KLAMM, DURABLE_FLOOR),
    ),
    Row(
        "durable-16k",
        "16 KiB per request",
        Section.DEFAULTS,
        Tool.BENCH,
        f"{MEDIUM} --flush default",
        (MIB, P99),
        (KAFKA, KLAMM, DURABLE_FLOOR),
    ),
    Row(
        "durable-latency",
        "Latency of one 100 B record at 500 requests/s",
        Section.DEFAULTS,
        Tool.BENCH,
        f"{SMALL} --flush default --rate 500",
        (P50, P99),
        (KAFKA, KLAMM, DURABLE_FLOOR),
        is_slow=True,
    ),
    Row(
        "transactions",
        "Transactions of 100 × 1 KiB, 8 producers",
        Section.DEFAULTS,
        Tool.BENCH,
        "transactions --flush default",
        (Figure("transaction_records_per_second", "records/s", True),),
    ),
    Row(
        "small",
        "One 100 B record per request",
        Section.MEMORY,
        Tool.BENCH,
        SMALL,
        (REQUESTS, CPU),
        (KAFKA, KLAMM, FLOOR),
    ),
    Row(
        "small-3000",
        "One 100 B record per request, 3,000 partitions",
        Section.MEMORY,
        Tool.BENCH,
        f"produce --connections 4 --partitions 3000 {SMALL_INDEXES}",
        (REQUESTS, CPU),
        is_slow=True,
    ),
    Row(
        "16k",
        "16 KiB per request",
        Section.MEMORY,
        Tool.BENCH,
        MEDIUM,
        (MIB, CPU_PER_GIB),
        (KAFKA, KLAMM, FLOOR),
    ),
    Row(
        "256k",
        "256 KiB per request, 4 partitions",
        Section.MEMORY,
        Tool.BENCH,
        LARGE,
        (MIB, CPU_PER_GIB),
        (KAFKA, KLAMM, FLOOR),
    ),
    Row(
        "fetch",
        "Fetch of 1 MiB per request, 1 connection",
        Section.MEMORY,
        Tool.BENCH,
        "fetch --max-bytes 1MiB",
        (MIB, CPU_PER_GIB),
        (KAFKA, KLAMM, FLOOR),
        is_slow=True,
    ),
    Row(
        "end-to-end",
        "One record from a producer to a waiting consumer",
        Section.MEMORY,
        Tool.BENCH,
        "end-to-end",
        (Figure("end_to_end_p50_us", "p50 µs"), Figure("end_to_end_p99_us", "p99 µs")),
        (KAFKA, KLAMM, FLOOR),
        is_slow=True,
    ),
    # Last, because its members stay until their sessions expire.
    Row(
        "settle",
        "1,000 members join a consumer group with 1,000 partitions",
        Section.DEFAULTS,
        Tool.GO,
        "settle 1000",
        (Figure("seconds", "s until each has a partition"),),
        is_slow=True,
    ),
)

THREE_REPLICAS = "--replication-factor 3 --config min.insync.replicas=2"
REPLICATED = tuple(Column(name, name, THREE_REPLICAS) for name in ("kafka", "klamm", "floor"))
IN_SYNC = Column("klamm", "klamm", f"{THREE_REPLICAS} --flush default")
ON_ACK = Column("on-ack", "klamm", f"{THREE_REPLICAS} --flush on-ack")
# Without Kafka: with small requests, three JVMs are starved of CPU on two cores.
OF_CLUSTERS = (IN_SYNC, REPLICATED[2], ONE_REPLICA)
WARM_UP_OF_CLUSTERS = Row("", "", Section.CLUSTER, Tool.BENCH, SMALL, (REQUESTS,), REPLICATED[:1])

CLUSTER_DEFAULTS = tuple(
    Row(
        f"cluster-perf-test-{size}-{partitions}",
        perf_test_title(name, partitions),
        Section.CLUSTER_DEFAULTS,
        Tool.PRODUCER,
        f"{partitions} 3 {size} {records}",
        (RECORDS, P99_MS, CPU_PER_RECORD),
        is_slow=True,
    )
    for name, size, partitions, records in (
        ("100 B", 100, 1, 1_000_000),
        ("1 KiB", 1024, 1, 120_000),
        ("1 KiB", 1024, 12, 200_000),
    )
)
CLUSTER = (
    Row(
        "cluster-small",
        "One 100 B record per request",
        Section.CLUSTER,
        Tool.BENCH,
        SMALL,
        (REQUESTS, CPU),
        OF_CLUSTERS,
    ),
    Row(
        "cluster-16k",
        "16 KiB per request",
        Section.CLUSTER,
        Tool.BENCH,
        MEDIUM,
        (MIB, CPU_PER_GIB),
        (*OF_CLUSTERS, ON_ACK),
    ),
    Row(
        "cluster-latency",
        "Latency of one 100 B record at 500 requests/s",
        Section.CLUSTER,
        Tool.BENCH,
        f"{SMALL} --rate 500",
        (P50, P99),
        OF_CLUSTERS,
    ),
)

# Between the nodes of the far rows. It is longer than between zones, so that noise does not matter.
ROUND_TRIP_MS = 20
P50_TRIPS = Figure("p50_round_trips", "p50, round trips")
P99_TRIPS = Figure("p99_round_trips", "p99, round trips")


def far(id: str, title: str, tool: Tool, load: str, *figures: Figure) -> Row:
    columns = (REPLICATED[0], IN_SYNC)
    return Row(f"far-{id}", title, Section.FAR, tool, load, figures, columns)


FAR = (
    far(
        "idle",
        "10 requests/s",
        Tool.BENCH,
        "produce --connections 1 --partitions 1 --rate 10",
        P50_TRIPS,
    ),
    far(
        "connections",
        "1,000 requests/s on 100 connections",
        Tool.BENCH,
        "produce --connections 100 --partitions 1 --rate 1000",
        *(P50_TRIPS, P99_TRIPS),
    ),
    # Kafka handles one request of a connection at a time, so it cannot reach this rate.
    replace(
        far(
            "partitions",
            "1,000 requests/s to 12 partitions, one connection to each node",
            Tool.BENCH,
            "produce --connections 3 --partitions 12 --rate 1000",
            *(P50_TRIPS, P99_TRIPS),
        ),
        columns=(IN_SYNC,),
    ),
    far(
        "bulk",
        "50 MiB/s offered to one partition",
        Tool.BENCH,
        "produce --connections 20 --partitions 1 --records 256 --record-size 1KiB --rate 200 --depth 5",
        MIB,
    ),
    far("transaction", "A transaction of one record", Tool.GO, "transaction 1", P50_TRIPS),
    far("commit", "An offset commit", Tool.GO, "offset-commit 1", P50_TRIPS),
    far(
        "follower",
        "From a producer to a consumer that fetches from a follower",
        Tool.GO,
        "at-follower 1",
        P50_TRIPS,
    ),
)


def own(id: str, title: str, section: Section, *figures: Figure) -> Row:
    return Row(id, title, section, Tool.OWN, "", figures)


TLS = own(
    "tls",
    "TLS with librdkafka, records of 64 KiB, 4 partitions",
    Section.DEFAULTS,
    Figure("produce_mib_per_second", "MiB/s produced", True),
    Figure("produce_cpu_s_per_gib", "CPU s/GiB produced"),
    Figure("fetch_mib_per_second", "MiB/s fetched", True),
    Figure("fetch_cpu_s_per_gib", "CPU s/GiB fetched"),
)
TLS_FROM_MEMORY = replace(TLS, id="tls-memory", section=Section.MEMORY, figures=TLS.figures[:2])
COLD = own(
    "cold",
    "A consumer reads a partition that is not in the page cache",
    Section.DEFAULTS,
    MIB,
)
START = own(
    "start",
    "An empty node",
    Section.SIZE,
    Figure("first_answer_ms", "ms to the first response"),
    Figure("rss_mib", "idle MiB"),
    Figure("anonymous_mib", "of these, anonymous"),
    Figure("threads", "threads"),
)
IDLE = own(
    "idle",
    "10,000 idle connections",
    Section.SIZE,
    Figure("anonymous_kib_per_connection", "KiB/connection"),
)
PARTITIONS = own(
    "partitions",
    "10,000 partitions",
    Section.SIZE,
    Figure("anonymous_mib", "anonymous MiB"),
    Figure("ready_after_kill_ms", "ms until ready after `kill -9`"),
    Figure("ready_after_stop_ms", "ms until ready after a clean stop"),
)
CLUSTER_IDLE = own(
    "cluster-idle",
    "Three idle nodes together",
    Section.SIZE,
    Figure("rss_mib", "MiB"),
    Figure("cpu_percent", "CPU %"),
)
PAUSES = (
    Figure("java_median_ms", "ms, median, Java"),
    Figure("java_slowest_ms", "ms, slowest, Java"),
    Figure("python_median_ms", "ms, median, librdkafka"),
    Figure("python_slowest_ms", "ms, slowest, librdkafka"),
)
FAILOVER = own("killed", "A leader is killed", Section.FAILURES, *PAUSES)
SILENCE = own("silent", "A leader stops answering", Section.FAILURES, *PAUSES[1::2])
ROLLING = own("rolling", "All nodes restart in turn", Section.FAILURES, *PAUSES[1::2])

STEADY_SECONDS = 60
STEADY = Row(
    "steady",
    "50 MiB/s to 64 partitions, 16 KiB per request",
    Section.SERVER,
    Tool.BENCH,
    f"{MEDIUM} --flush default --rate 3200",
    (P50, Figure("p90_us", "p90 µs"), P99),
)
FAR_STEADY = replace(
    next(row for row in FAR if row.id == "far-bulk"),
    id="far-steady",
    title=f"50 MiB/s to one partition, {ROUND_TRIP_MS} ms between three nodes, without fsync",
    columns=(IN_SYNC,),
    section=Section.SERVER,
    figures=(MIB, P50_TRIPS, P99_TRIPS),
)
PAGE_TABLES = own(
    "page-tables",
    "A consumer has read through 123 GiB",
    Section.SERVER,
    Figure("page_tables_mib", "MiB of page tables"),
)
COLD_TAILS = own(
    "cold-tails",
    "The last MiB of 100 partitions has left the page cache",
    Section.SERVER,
    Figure("reads", "reads"),
)
FROZEN = own(
    "frozen-disk",
    "Longest wait of a producer while another disk is frozen for 7 s",
    Section.SERVER,
    *(Figure(f"wait_{count}", f"s, with {count} writers there") for count in (3, 20)),
)
RECOVERY = own(
    "recovery",
    "A start after a crash, with a flushed segment of 250 MiB",
    Section.SERVER,
    Figure("read_mib", "MiB read"),
)
SMALL_BATCHES = own(
    "small-batches",
    "Batches of 1 kB to 900 partitions",
    Section.SERVER,
    Figure("writes_per_mib", "writes/MiB"),
)
IDLE_PARTITIONS = own(
    "idle-partitions",
    "One record to a waiting consumer, without fsync",
    Section.SERVER,
    Figure("cpu_ratio", "CPU with 1,000 ÷ 1 partitions"),
)
SMALL_NODES = own(
    "small-nodes",
    "Three nodes with 256 MiB store ten times as much while six consumers replay",
    Section.SERVER,
    Figure("lost_nodes", "nodes killed or fenced"),
    MIB,
)

ROWS = {
    row.id: row
    for row in (
        *SINGLE,
        *(TLS, TLS_FROM_MEMORY, COLD, START, IDLE, PARTITIONS),
        *CLUSTER_DEFAULTS,
        *CLUSTER,
        *FAR,
        *(CLUSTER_IDLE, FAILOVER, SILENCE, ROLLING),
        *(PAGE_TABLES, COLD_TAILS, FROZEN, RECOVERY, SMALL_BATCHES, IDLE_PARTITIONS),
        *(STEADY, FAR_STEADY, SMALL_NODES),
    )
}
