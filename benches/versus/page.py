"""Writes docs/performance.md from its template, and the figures in README.md."""

import re
from collections.abc import Sequence
from pathlib import Path
from string import Template
from typing import Any

from .results import Rounds, Spread, kafka_trouble, number, ratio, values
from .rows import ROWS, Figure, Row, Section

Results = dict[str, Rounds]
RATIO = "klamm ÷ Kafka"
NAMES = {
    "kafka": "Kafka",
    "klamm": "klamm",
    "floor": "Minimal server",
    "redis": "Redis",
    "rabbitmq": "RabbitMQ",
    "one-replica": "klamm, one replica",
    "on-ack": "klamm, `flush=on-ack`",
}
# The table in the README: a row, its figure, and its title there.
README = (
    ("cluster-perf-test-100-1", "records_per_second", "Three nodes: producer, 100 B, 1 partition"),
    ("cluster-perf-test-1024-1", "records_per_second", "Three nodes: producer, 1 KiB, 1 partition"),
    (
        "cluster-perf-test-1024-12",
        "records_per_second",
        "Three nodes: producer, 1 KiB, 12 partitions",
    ),
    ("perf-test-1024-1", "records_per_second", "One node: producer, 1 KiB, 1 partition"),
    ("perf-test-1024-12", "records_per_second", "One node: producer, 1 KiB, 12 partitions"),
    ("consumer-perf-test", "records_per_second", "One node: consumer, 1 KiB, 12 partitions"),
    ("killed", "java_median_ms", "A producer's pause when its leader is killed, 1 partition"),
    ("start", "rss_mib", "Memory of an empty node"),
    ("start", "first_answer_ms", "Start of an empty node"),
    (
        "small",
        "requests_per_second",
        "Neither with fsync: one 100 B record per request, 64 partitions",
    ),
    (
        "synced-clients",
        "records_per_second",
        "Both with fsync: 8 clients wait for each record, 64 partitions",
    ),
)


def trouble(row: Row, results: Results) -> str | None:
    """Why a row has no ratio."""
    first = row.figures[0]
    return kafka_trouble(results[row.id], first.key) if first.more_is_better else None


def with_range(spread: Spread | None) -> str:
    if spread is None:
        return "–"
    median, least, most = spread.texts()
    return median if least == most else f"{median} [{least}–{most}]"


def versus_kafka(row: Row, results: Results, figure: Figure) -> str:
    """In parentheses if each was ahead in some round, and bold if klamm was ahead in all."""
    spread = ratio(results[row.id], "klamm", "kafka", figure.key)
    if spread is None or trouble(row, results):
        return "†" if spread else "–"
    if spread.least <= 1 <= spread.most:
        return f"({number(spread.median)})"
    is_ahead = (spread.median > 1) == figure.more_is_better
    return f"**{number(spread.median)}**" if is_ahead else number(spread.median)


def markdown(head: Sequence[str], lines: Sequence[Sequence[str]], text_columns: int = 2) -> str:
    """The columns after the first `text_columns` have numbers."""
    rule = ["---"] * text_columns + ["--:"] * (len(head) - text_columns)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, rule, *lines))


def spread_of(row: Row, results: Results, name: str, figure: Figure) -> Spread | None:
    return Spread.of(values(results[row.id], name, figure.key))


def table(rows: Sequence[Row], results: Results) -> str:
    """Has a column for each server that one of the rows has measured."""
    names = [name for name in NAMES if any(name in results[row.id] for row in rows)]
    has_ratio = names[:2] == ["kafka", "klamm"]
    head, lines, notes = [NAMES[name] for name in names], [], []
    if has_ratio:
        head.insert(2, RATIO)
    for row in rows:
        for figure in row.figures:
            cells = [with_range(spread_of(row, results, name, figure)) for name in names]
            if has_ratio:
                cells.insert(2, versus_kafka(row, results, figure))
            lines.append([row.title if figure == row.figures[0] else "", figure.unit, *cells])
        if why := trouble(row, results):
            notes.append(f"† No ratio, because {why}.")
    return "\n\n".join([markdown(["Load", "Unit", *head], lines), *dict.fromkeys(notes)])


def readme_table(results: Results) -> str:
    """The medians and ratios are those of `table`."""
    lines = []
    for id, key, title in README:
        row = ROWS[id]
        figure = next(it for it in row.figures if it.key == key)
        kafka, klamm = (spread_of(row, results, name, figure) for name in ("kafka", "klamm"))
        assert kafka and klamm, f"{id} was not measured on both"
        medians = (kafka.texts()[0], klamm.texts()[0])
        lines.append([title, figure.unit, *medians, versus_kafka(row, results, figure)])
    return markdown(["Load", "Unit", "Kafka", "klamm", RATIO], lines)


def write_readme_table(root: Path, new: str) -> None:
    """Replaces the table in README.md that has the same head."""
    readme, head = (root / "README.md").read_text(encoding="utf-8"), new.splitlines()[0]
    old = re.search(rf"^{re.escape(head)}.*?(?=\n\n)", readme, re.M | re.S)
    assert old, f"README.md has no table that begins with `{head}`"
    (root / "README.md").write_text(readme.replace(old[0], new), encoding="utf-8")


def write(about: dict[str, Any], results: Results, root: Path) -> None:
    measured = [row for row in ROWS.values() if row.id in results]
    tables = {
        section.name: table([row for row in measured if row.section == section], results)
        for section in Section
    }
    template = Template((Path(__file__).parent / "page.template").read_text(encoding="utf-8"))
    (root / "docs/performance.md").write_text(template.substitute(about | tables), encoding="utf-8")
    write_readme_table(root, readme_table(results))
