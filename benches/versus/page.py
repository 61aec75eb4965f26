"""Writes docs/performance.md from its template, and the table in README.md."""

import re
from collections.abc import Sequence
from pathlib import Path
from string import Template
from typing import Any

from .results import Rounds, Spread, kafka_trouble, number, ratio, values
from .rows import FAR, ROWS, Figure, Row, Section

Results = dict[str, Rounds]
NAMES = {
    "kafka": "Kafka",
    "klamm": "klamm",
    "floor": "Minimal server",
    "redis": "Redis",
    "rabbitmq": "RabbitMQ",
    "one-replica": "klamm, one replica",
    "on-ack": "klamm, `flush=on-ack`",
}
# The table in the README: a row, its figure, and what to call it.
README = (
    ("perf-test-100-12", "records_per_second", "`kafka-producer-perf-test`, 100 B, 12 partitions"),
    ("perf-test-100-12", "p99_ms", "its latency"),
    ("perf-test-1024-1", "records_per_second", "`kafka-producer-perf-test`, 1 KiB, 1 partition"),
    ("perf-test-1024-1", "p99_ms", "its latency"),
    ("consumer-perf-test", "records_per_second", "`kafka-consumer-perf-test`, 1 KiB"),
    ("tls", "produce_mib_per_second", "librdkafka over TLS"),
    ("queue", "records_per_second", "work queue, 10 Go clients"),
    ("durable-small", "requests_per_second", "`klamm bench`, one 100 B record per request"),
    ("durable-latency", "p50_us", "its latency at 500 requests/s"),
    ("durable-16k", "mib_per_second", "`klamm bench`, 16 KiB per request"),
    ("killed", "java_median_ms", "pause of a producer when its leader is killed"),
    ("start", "rss_mib", "memory of an empty node"),
)


def trouble(row: Row, results: Results) -> str | None:
    """Why a row has no ratio. Small requests show whether the machine is too small for three Kafkas."""
    if row.section == Section.CLUSTER and row not in FAR:
        if why := kafka_trouble(results.get("cluster-small", {}), "requests_per_second"):
            return why
    first = row.figures[0]
    return kafka_trouble(results[row.id], first.key) if first.more_is_better else None


def with_range(spread: Spread | None) -> str:
    if spread is None:
        return "–"
    least, most = number(spread.least), number(spread.most)
    return number(spread.median) + ("" if least == most else f" [{least}–{most}]")


def versus_kafka(row: Row, results: Results, figure: Figure) -> str:
    """In parentheses if each was ahead in some round, and bold if klamm was behind in all."""
    spread = ratio(results[row.id], "klamm", "kafka", figure.key)
    if spread is None or trouble(row, results):
        return "†" if spread else "–"
    if spread.least <= 1 <= spread.most:
        return f"({number(spread.median)})"
    is_ahead = (spread.median > 1) == figure.more_is_better
    return number(spread.median) if is_ahead else f"**{number(spread.median)}**"


def markdown(head: Sequence[str], lines: Sequence[Sequence[str]]) -> str:
    """The first two columns are text."""
    rule = ["---", "---", *["--:"] * (len(head) - 2)]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, rule, *lines))


def table(rows: Sequence[Row], results: Results) -> str:
    others = [name for name in list(NAMES)[2:] if any(name in results[row.id] for row in rows)]
    lines, notes = [], []
    for row in rows:
        rounds = results[row.id]
        for figure in row.figures:
            kafka, klamm, *rest = (
                with_range(Spread.of(values(rounds, name, figure.key)))
                for name in ("kafka", "klamm", *others)
            )
            title = row.title if figure == row.figures[0] else ""
            lines.append(
                [title, figure.unit, kafka, klamm, versus_kafka(row, results, figure), *rest]
            )
        if why := trouble(row, results):
            notes.append(f"† No ratio, because {why}.")
    head = ["Load", "Unit", "Kafka", "klamm", "klamm ÷ Kafka", *(NAMES[name] for name in others)]
    return "\n\n".join([markdown(head, lines), *dict.fromkeys(notes)])


def readme_table(results: Results) -> str:
    lines = []
    for id, key, title in README:
        row, rounds = ROWS[id], results[id]
        figure = next(it for it in row.figures if it.key == key)
        medians = [Spread.of(values(rounds, name, key)) for name in ("kafka", "klamm")]
        if not trouble(row, results):
            cells = [number(it.median) for it in medians if it]
            lines.append([title, figure.unit, *cells, versus_kafka(row, results, figure)])
    return markdown(["Default settings", "Unit", "Kafka", "klamm", "klamm ÷ Kafka"], lines)


def write(about: dict[str, Any], results: Results, root: Path) -> None:
    measured = [row for row in ROWS.values() if row.id in results]
    tables = {
        section.name: table([row for row in measured if row.section == section], results)
        for section in Section
    }
    template = Template((Path(__file__).parent / "page.template").read_text(encoding="utf-8"))
    (root / "docs/performance.md").write_text(template.substitute(about | tables), encoding="utf-8")
    readme = (root / "README.md").read_text(encoding="utf-8")
    old = re.search(r"^\| Default settings.*?(?=\n\n)", readme, re.M | re.S)
    assert old, "README.md has no table that begins with `| Default settings`"
    (root / "README.md").write_text(readme.replace(old[0], readme_table(results)), encoding="utf-8")
