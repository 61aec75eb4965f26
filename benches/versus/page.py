"""docs/performance.md: what the figures mean, the tables, the plots and the method. Targets are printed to the terminal only."""

import textwrap
from dataclasses import dataclass

from .rows import (
    BROKERS,
    CLUSTER,
    DEFAULTS,
    DERIVED,
    EVERY_ROW,
    GROUPS,
    HIGHER,
    LATENCY,
    LOWER,
    MEMORY,
    THROUGHPUT,
)

# Further columns of a table, if its rows have figures for them.
OTHERS = {
    "floor": "Minimal server",
    "disk": "Limit of the disk",
    "redis": "Redis",
    "rabbitmq": "RabbitMQ",
}
HEADINGS = {
    DEFAULTS: "With default settings",
    THROUGHPUT: "Throughput and processor time",
    LATENCY: "Latency",
    MEMORY: "Memory, partitions, connections, start and stop",
    GROUPS: "Work queues and large groups",
    CLUSTER: "Clusters of three nodes",
}
# What results.json does not record about the rows of a day. A note is shown while a row has its date.
RUNS = {
    "2026-11-21": "Commit `89f97ea0`, on Linux 6.18. **This version had no replication, no journal and no security.**",
    "2026-12-25": "Several commits from `6a0d235d` to `9904502a`, on Linux 7.3. They had replication, the journal and "
    "security, but not yet the scrub or the proofs of completeness. Kafka reached less than half of its earlier rate "
    "for the same small requests.",
}
# Rows, with their dates, in which Kafka was too slow to be healthy. Only klamm's figures are shown.
KAFKA_UNHEALTHY = {
    "produce-3000": "2026-11-21",
    "cluster-small": "2026-12-25",
    "cluster-16k": "2026-12-25",
    "cluster-256k": "2026-12-25",
    "cluster-latency": "2026-12-25",
    "cluster-transactions": "2026-12-25",
}
LEFT_OUT = {
    MEMORY: """† Kafka's figures are left out. It used a thousand times as much processor time per request as with one
partition, so it was not healthy. The cause is unknown.""",
    CLUSTER: """† Kafka's figures are left out. Its three JVMs shared two cores and reached at most 419 requests per
second, which says nothing about a real Kafka cluster. The latency was therefore measured at only 209
requests/s.""",
}
READING = {
    DEFAULTS: """One node with default settings. klamm then acknowledges a record when it is on disk, Kafka when it is
in memory. Redis runs with `appendfsync always`. The limit of the disk is the 20 requests in flight
divided by the time of one durable write.

On two cores, the clients compete with the broker in these rows. The JVM of Kafka's tool uses most
of the processor time, and the Go clients reach only about 15,000 records/s even with
`flush=background`. This virtual machine also stops for up to 15 ms in every 100 ms while its cores
and its disk are busy, which shows in p99.""",
    THROUGHPUT: """**Not the default settings:** klamm has `flush=background`, so both brokers acknowledge from memory.
The rows "on disk" use `flush=on-ack` in klamm, which is its default on one node, and `flush.messages=1`
in Kafka.

Requests or data per second with as much load as the broker accepts, and the processor time that the
broker uses for it.""",
    LATENCY: """**Not the default settings:** klamm has `flush=background`. With its default on one node, each produce
request also waits for the disk.

Time until a response arrives when the load is constant: half of what Kafka can handle at most. 99
of 100 requests are at least as fast as p99.""",
    MEMORY: """**Not the default settings:** klamm has `flush=background`. Kafka keeps its default heap of 1 GiB, also
with 10,000 partitions.""",
    GROUPS: """One node with default settings, except that klamm has `flush=background` in the row where neither
broker waits for the disk. The queue is a share group on one partition, a Redis stream with
`appendfsync always`, or a RabbitMQ quorum queue. Workers take and acknowledge 100 records of 100 B at
a time. klamm and Redis confirm an acknowledgement when it is on disk, Kafka when it is in memory, and
RabbitMQ not at all. Fetches have at most 64 KiB, because Kafka is several times slower with the
client's default. Kafka has the same settings in both rows with 10 workers: if the second is faster,
its JVM was still warming up.

The members of the large group only send heartbeats. Their allocated memory is the growth of
`klamm_allocator_bytes`. The growth of the process also includes temporary buffers and mapped files.""",
    CLUSTER: """Three nodes of each kind on the same machine. Topics have three replicas and `min.insync.replicas=2`,
and producers wait for all in-sync replicas. klamm has `flush=background`, which is also what its default
does with three replicas. Processor time and memory are those of all three nodes. After a kill, Kafka
waits for its default session timeout of 9 s.""",
}
# What a user notices: row, figure, divisor, and a sentence with klamm's and Kafka's figure.
WITH_DEFAULTS = (
    (
        "defaults-64",
        "requests_per_second",
        1,
        "**Single records.** klamm accepts {klamm} produce requests of one record per second, Kafka {kafka}.",
    ),
    (
        "perf-test-1024-12",
        "records_per_second",
        1,
        "**Kafka's own load tool.** klamm writes {klamm} records of 1 KiB per second, Kafka {kafka}.",
    ),
    (
        "perf-test-100-12",
        "p99_ms",
        1,
        "**Latency in that tool**, with records of 100 B: p99 is {klamm} ms with klamm and {kafka} ms with Kafka.",
    ),
    (
        "queue-10",
        "per_second",
        1,
        "**Work queues.** Ten workers process {klamm} records per second with klamm and {kafka} with Kafka.",
    ),
)
IN_BACKGROUND = (
    (
        "produce-small",
        "requests_per_second",
        1,
        "**Single records.** klamm accepts {klamm} produce requests of one record per second, Kafka {kafka}.",
    ),
    (
        "produce-256k",
        "mib_per_second",
        1,
        "**Large batches.** klamm writes {klamm} MiB/s, Kafka {kafka} MiB/s.",
    ),
    (
        "transactions",
        "transaction_records_per_second",
        1,
        "**Short transactions.** klamm commits {klamm} records per second, Kafka {kafka}.",
    ),
    (
        "fetch-1m",
        "mib_per_second",
        1,
        "**Consumers.** One connection reads {klamm} MiB/s from klamm and {kafka} MiB/s from Kafka.",
    ),
    (
        "latency-small",
        "p99_us",
        1000,
        "**Latency.** At half of Kafka's highest rate, p99 of single records is {klamm} ms with klamm and {kafka} ms with Kafka.",
    ),
    (
        "partitions",
        "ready_after_kill_ms",
        1000,
        "**Restart after a crash.** With 10,000 partitions, klamm is ready again after {klamm} s, Kafka after {kafka} s.",
    ),
    (
        "cluster-failover",
        "java_median_ms",
        1000,
        "**A killed leader** interrupts a Java producer for {klamm} s, with Kafka for {kafka} s.",
    ),
    (
        "cluster-idle",
        "rss_mib",
        1,
        "**Memory.** Three idle nodes use {klamm} MiB together, those of Kafka {kafka} MiB.",
    ),
)
PLOTS = {
    THROUGHPUT: (
        ("throughput", "Throughput of every load"),
        ("cpu", "Processor time of the broker"),
    ),
    LATENCY: (("latency", "Latency by percentile"),),
    MEMORY: (("memory", "Anonymous memory against partitions"),),
}


@dataclass
class Verdict:
    """What was asked and what came: lines for a terminal, and how many targets were missed."""

    text: str
    missed: int


@dataclass
class Line:
    """One figure of one row as it stands in the table."""

    family: str
    row: str
    unit: str
    cells: dict
    ratio: float | None
    asked: str
    passed: bool | None
    run: str
    # The rounds of both brokers overlap, so the ratio shows no clear difference.
    is_close: bool = False


def credible(state):
    """The results without Kafka's figures in the rows of `KAFKA_UNHEALTHY`."""

    def row(id, measured):
        if KAFKA_UNHEALTHY.get(id) != measured["date"]:
            return measured
        return {key: value for key, value in measured.items() if key != "kafka"} | {
            "left_out": True
        }

    return state | {"rows": {id: row(id, measured) for id, measured in state["rows"].items()}}


def runs(state):
    """A letter for each day on which rows were measured."""
    dates = sorted({row["date"] for row in state["rows"].values()})
    return {date: chr(ord("A") + place) for place, date in enumerate(dates)}


def number(value):
    magnitude = abs(value)
    if magnitude >= 100:
        return f"{value:,.0f}"
    if magnitude >= 10:
        return f"{value:.1f}"
    if magnitude >= 1 or value == 0:
        return f"{value:.2f}"
    return f"{value:.3f}" if magnitude >= 0.001 else f"{value:.1g}"


def cell(measured, key):
    if not measured or key not in measured["median"]:
        return "–"
    middle, low, high = (measured[part][key] for part in ("median", "min", "max"))
    return number(middle) if low == high else f"{number(middle)} [{number(low)}–{number(high)}]"


def ratio(measured, key):
    """klamm ÷ kafka: the median of ratios inside rounds where both have as many, else of the medians."""
    ours, theirs = measured.get("klamm"), measured.get("kafka")
    if not ours or not theirs or key not in ours["median"] or not theirs["median"].get(key):
        return None
    pairs = [
        (a[key], b[key])
        for a, b in zip(ours["rounds"], theirs["rounds"])
        if key in a and b.get(key)
    ]
    ratios = sorted(a / b for a, b in pairs)
    return (ratios[len(ratios) // 2] + ratios[(len(ratios) - 1) // 2]) / 2


def overlap(measured, key):
    ours, theirs = measured["klamm"], measured["kafka"]
    return ours["min"][key] <= theirs["max"][key] and theirs["min"][key] <= ours["max"][key]


def judge(target, better, ratio_value, own):
    """What was asked, in words, and whether it was reached (`None` if that is not known)."""
    if target is None:
        return "", None
    value = own if target.absolute else ratio_value
    sign = "≥" if better == HIGHER else "≤"
    asked = f"{sign} {target.bound:g}" + ("" if target.absolute else " × Kafka")
    if value is None:
        return asked, None
    return asked, value >= target.bound if better == HIGHER else value <= target.bound


def lines(state):
    out = []
    for row in EVERY_ROW:
        measured = state["rows"].get(row.id)
        if not measured:
            continue
        for figure in row.figures:
            relative = ratio(measured, figure.key)
            own = measured.get("klamm", {}).get("median", {}).get(figure.key)
            asked, passed = judge(figure.target, figure.better, relative, own)
            cells = {
                broker: cell(measured.get(broker), figure.key) for broker in (*BROKERS, *OTHERS)
            }
            if measured.get("left_out"):
                cells["kafka"] = "†"
            run = runs(state)[measured["date"]]
            line = Line(row.family, row.title, figure.unit, cells, relative, asked, passed, run)
            line.is_close = relative is not None and overlap(measured, figure.key)
            out.append(line)
    return out + [line for derived in DERIVED if (line := derived_line(state, derived))]


def derived_line(state, derived):
    numerator, denominator = (
        state["rows"].get(derived.numerator),
        state["rows"].get(derived.denominator),
    )
    if not numerator or not denominator:
        return None
    values = {
        broker: numerator[broker]["median"][derived.key]
        / denominator[broker]["median"][derived.key]
        for broker in BROKERS
        if broker in numerator and broker in denominator
    }
    asked, passed = judge(derived.target, LOWER, None, values.get("klamm"))
    cells = {
        broker: number(values[broker]) if broker in values else "–"
        for broker in (*BROKERS, *OTHERS)
    }
    if numerator.get("left_out"):
        cells["kafka"] = "†"
    run = runs(state)[numerator["date"]]
    return Line(MEMORY, derived.title, "times", cells, None, asked, passed, run)


def table(family, all_lines):
    own = [line for line in all_lines if line.family == family]
    others = [name for name in OTHERS if any(line.cells[name] != "–" for line in own)]
    out = [
        "| Load | Run | Unit | Kafka | klamm | klamm ÷ Kafka |"
        + "".join(f" {OTHERS[name]} |" for name in others),
        "|---|---|---|" + "--:|" * (3 + len(others)),
    ]
    before = None
    for line in own:
        relative = "–" if line.ratio is None else number(line.ratio)
        if line.is_close:
            relative = f"({relative})"
        title, run = (line.row, line.run) if line.row != before else ("", "")
        out.append(
            f"| {title} | {run} | {line.unit} | {line.cells['kafka']} | {line.cells['klamm']} | {relative} |"
            + "".join(f" {line.cells[name]} |" for name in others)
        )
        before = line.row
    return "\n".join(out)


def meanings(state, chosen):
    """The sentences for the rows that were measured on both brokers."""
    out = []
    for row, key, divisor, sentence in chosen:
        medians = {
            broker: state["rows"].get(row, {}).get(broker, {}).get("median", {}).get(key)
            for broker in BROKERS
        }
        if None not in medians.values():
            text = sentence.format(
                **{broker: number(value / divisor) for broker, value in medians.items()}
            )
            text = f"- {text} Run {runs(state)[state['rows'][row]['date']]}."
            out.append(textwrap.fill(text, 100, subsequent_indent="  ", break_on_hyphens=False))
    return "\n".join(out)


def write(state, path):
    all_lines = lines(state)
    m = state["machine"]
    measured = state["rows"].values()
    days = "\n".join(
        f"| {letter} | {date} | {RUNS.get(date, 'The commit that last changed these rows of results.json.')} |"
        for date, letter in runs(state).items()
    )
    rounds = max(len(row.get("klamm", {}).get("rounds", ())) for row in measured)
    parts = [
        f"""# Performance

klamm and Apache Kafka {state["kafka"]} on {m["cores"]} cores ({m["cpu"]}) with {m["memory_gib"]} GiB of memory. The load generator
shares these cores with the broker. Each row names its run. Compare figures only within a run, because
the machine and the version of klamm can differ between runs. No later version has been measured.

| Run | Day | What was measured |
|---|---|---|
{days}

**With default settings**, one node of klamm acknowledges a record when it is on disk, Kafka when it is
in memory:

{meanings(state, WITH_DEFAULTS)}

**With `flush=background`**, both acknowledge from memory. In klamm, that is the default only while
several replicas are in sync:

{meanings(state, IN_BACKGROUND)}

To measure on your own machine, run this command. It takes about two hours (`--quick`: some minutes)
and writes this page:

```sh machine
benches/versus-kafka
```

## Reading the tables

Each figure is the median of up to {rounds} rounds of {state["seconds"]:g} s after
{state["warmup"]:g} s of warm-up; the brackets contain the smallest and the largest. Start and
partitions are measured in separate rounds. `klamm ÷ Kafka` is the median of the ratios in each
round, so it can differ from the ratio of the two medians. It is in parentheses if the ranges of both
brokers overlap: such a row shows no clear difference.

The *minimal server* shows what this machine allows, approximately: it checks and writes batches and serves fetches
from a memory map, and does nothing else that a broker does
([benches/floor.rs](../benches/floor.rs)).
"""
    ]
    if state.get("quick"):
        parts.append(
            "> This was a quick run, with fewer rounds, seconds, partitions and connections than the titles say. Its figures are estimates.\n"
        )
    for family, heading in HEADINGS.items():
        if not any(line.family == family for line in all_lines):
            continue
        pictures = [
            f"![{text}](performance/{name}.svg)"
            for name, text in PLOTS.get(family, ())
            if (path.parent / "performance" / f"{name}.svg").exists()
        ]
        section = [f"## {heading}", READING[family], table(family, all_lines)]
        if any(line.family == family and line.cells["kafka"] == "†" for line in all_lines):
            section.append(LEFT_OUT[family])
        section += pictures
        parts.append("\n\n".join(section) + "\n")
    parts.append(HOW.format(**m))
    path.write_text("\n".join(parts), encoding="utf-8")
    return verdict(all_lines)


def verdict(all_lines):
    words = {True: "pass  ", False: "MISSED", None: "      "}
    text = [
        f"{words[line.passed]} {line.row}: {line.cells['klamm']} {line.unit}"
        f"{'' if line.ratio is None else f', {number(line.ratio)} × Kafka'}{f' (asked {line.asked})' if line.asked else ''}"
        for line in all_lines
    ]
    missed = sum(line.passed is False for line in all_lines)
    text.append(
        f"{sum(line.passed is True for line in all_lines)} targets reached, {missed} missed"
    )
    return Verdict("\n".join(text), missed)


HOW = """## Compaction

`benches/cleaner` is a separate benchmark. It compacts 3 million records of 100 bytes with a quarter as many
keys: 335 MB become 92 MB. These are three rounds of the version of 2026-11-21, on two cores that had other
work, with both brokers newly started:

| | Kafka | klamm |
|---|--:|--:|
| processor time | 4.6–6.5 s | 1.5–1.7 s |
| from the request to compact until the checkpoint | 10–17 s | 4.3–7.4 s, mostly waiting for the disk |

klamm's memory grew by 105 MiB during the compaction, and returned to its previous size a few seconds later.

## Method

- **Machine** of the last run: Linux {kernel}, {java}.
  [performance/results.json](performance/results.json) has the figures of every round.
- **Load.** `klamm bench` sends requests that it has encoded in advance and checks the error code of
  every response. It uses less processor time than any of the brokers, and works with any Kafka
  broker.
- **Transactions.** Each producer begins a transaction after its previous one has ended.
- **Order.** The brokers use the same disk. Each round measures them one after another; with
  `klamm bench`, every second round reverses the order. Before each figure, `sync` writes all dirty
  pages. Each figure uses a new topic, with one replica except in the table of clusters.
- **Kafka** runs as its start script runs it: KRaft, broker and controller in one process, 1 GiB of
  heap, G1. It is warmed up before the first figure.
- **Settings.** In all rows, both brokers remove deleted segments after one second instead of a minute,
  so that the disk does not fill up. A single Kafka has one replica of its internal topics.
- **Latency** at a constant rate counts from the time at which a request was due, so a stall also
  counts for the requests that it delayed. At the highest rate, it counts from the time at which a
  request was sent, with five requests in progress per connection.
- **Processor time** is user and system time of the broker process.
- **Anonymous memory** is the memory of the process without file pages.
- **Ready** means that every partition has a leader in Metadata and answers ListOffsets.
- **Failover** is the longest time between two acknowledgements of a producer that sends a record
  every two milliseconds to one partition, while the leader of this partition is killed with
  `kill -9` (klamm 20 times, Kafka 5 times) or stopped with SIGSTOP (3 times), or while all nodes
  restart (klamm 5 times, Kafka once). Both clients use `acks=all` and their default settings. With
  SIGSTOP, their timeouts are one second: by default they wait 30 s or more for a silent broker.
  Every second failed leader is also the active controller. Failures are at least 12 s apart,
  because librdkafka waits up to 10 s before it connects to a broker that fails more often. Its
  slowest failovers wait for its own timer of one second
  ([decision 0013](decisions/0013-metadata-during-a-failover.md)).
"""
