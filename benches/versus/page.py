"""Writes docs/performance.md from its template, and the figures in README.md."""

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
# The table in the README: a row, its figure, and what to call it. Only in the last one do the promises differ.
README = (
    ("perf-test-1024-12-memory", "records_per_second", "From memory: Kafka's producer, 1 KiB"),
    ("small", "requests_per_second", "From memory: one record per request"),
    ("synced-clients", "records_per_second", "From disk: 8 clients wait for each record"),
    ("far-bulk", "mib_per_second", "From memory: three nodes 20 ms apart, 50 MiB/s offered"),
    ("consumer-perf-test", "records_per_second", "Kafka's consumer, 1 KiB"),
    (
        "perf-test-1024-1",
        "records_per_second",
        "Defaults of one node: Kafka's producer, 1 KiB, one partition",
    ),
)
# The list in the README. A field names a figure of `REASON_FIGURES`, and a server.
REASONS = (
    "**Small.** An idle node needs {memory[klamm]} MiB, and answers {start[klamm]} ms after its start. Kafka needs {memory[kafka]} MiB and {start[kafka]} ms.",
    "**Short failovers.** A producer pauses for {killed[klamm]} ms when its leader is killed, and for {silent[klamm]} ms when that machine goes silent."
    " With Kafka, for {killed[kafka]} and {silent[kafka]} ms. To notice silence that soon, clients need [short timeouts](docs/performance.md#failures-of-a-node).",
    "**Safe by default.** A record is on the disks of its in-sync replicas before it is acknowledged. Kafka does not wait for any disk.",
    "**[Restore points](docs/backup.md)** bring back a deleted topic or a whole cluster, with transactions and group offsets.",
    "**[`klamm doctor`](docs/doctor.md)** says why a client fails or a group is stuck, and what helps.",
    "**[Work queues](docs/work-queues.md)** with retries, delays, dead letters and order by key.",
)
REASON_FIGURES = {
    "memory": ("start", "rss_mib"),
    "start": ("start", "first_answer_ms"),
    "killed": ("killed", "java_median_ms"),
    "silent": ("silent", "java_slowest_ms"),
}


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
    """In parentheses if each was ahead in some round, and bold if klamm was ahead in all."""
    spread = ratio(results[row.id], "klamm", "kafka", figure.key)
    if spread is None or trouble(row, results):
        return "†" if spread else "–"
    if spread.least <= 1 <= spread.most:
        return f"({number(spread.median)})"
    is_ahead = (spread.median > 1) == figure.more_is_better
    return f"**{number(spread.median)}**" if is_ahead else number(spread.median)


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


def rounded(value: float) -> float:
    """Two digits."""
    return float(f"{value:.2g}")


def medians(rounds: Rounds, key: str) -> dict[str, float]:
    """Of Kafka and of klamm, rounded."""
    found = {}
    for name in ("kafka", "klamm"):
        spread = Spread.of(values(rounds, name, key))
        assert spread, f"{key} was not measured"
        found[name] = rounded(spread.median)
    return found


def brief(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:#.2g}"


def readme_reasons(results: Results) -> str:
    figures = {
        name: {server: brief(value) for server, value in medians(results[id], key).items()}
        for name, (id, key) in REASON_FIGURES.items()
    }
    return "\n".join(f"{place}. {it.format_map(figures)}" for place, it in enumerate(REASONS, 1))


def readme_table(results: Results) -> str:
    """Each ratio is the quotient of the figures beside it, and a higher one is better."""
    lines = []
    for id, key, title in README:
        figure = next(it for it in ROWS[id].figures if it.key == key)
        assert figure.more_is_better, key
        kafka, klamm = medians(results[id], key).values()
        quotient = "–" if trouble(ROWS[id], results) else brief(rounded(klamm / kafka))
        lines.append([title, figure.unit, brief(kafka), brief(klamm), quotient])
    return markdown(["Load", "Unit", "Kafka", "klamm", "klamm ÷ Kafka"], lines)


def replace_paragraph(readme: str, start: str, new: str) -> str:
    old = re.search(rf"^{re.escape(start)}.*?(?=\n\n)", readme, re.M | re.S)
    assert old, f"README.md has no paragraph that begins with `{start}`"
    return readme.replace(old[0], new)


def write(about: dict[str, Any], results: Results, root: Path) -> None:
    measured = [row for row in ROWS.values() if row.id in results]
    tables = {
        section.name: table([row for row in measured if row.section == section], results)
        for section in Section
    }
    template = Template((Path(__file__).parent / "page.template").read_text(encoding="utf-8"))
    (root / "docs/performance.md").write_text(template.substitute(about | tables), encoding="utf-8")
    readme = (root / "README.md").read_text(encoding="utf-8")
    readme = replace_paragraph(readme, "1. **", readme_reasons(results))
    readme = replace_paragraph(readme, "| Load", readme_table(results))
    (root / "README.md").write_text(readme, encoding="utf-8")
