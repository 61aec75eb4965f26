"""The rounds of a run, and the ratios between them."""

import json
import statistics
from dataclasses import dataclass
from typing import Any

Figures = dict[str, float]
# The rounds of each column of a row.
Rounds = dict[str, list[Figures]]

# Kafka is in trouble if its fastest round is this many times as fast as its slowest one.
TROUBLE_SPREAD = 3


@dataclass(frozen=True)
class Spread:
    median: float
    least: float
    most: float

    @staticmethod
    def of(values: list[float]) -> Spread | None:
        return Spread(statistics.median(values), min(values), max(values)) if values else None

    def texts(self) -> list[str]:
        """The median, the least and the most. If all are whole numbers, they have no decimals."""
        values = (self.median, self.least, self.most)
        is_count = all(it.is_integer() for it in values)
        return [f"{it:.0f}" if is_count and it < 100 else number(it) for it in values]


def values(rounds: Rounds, column: str, key: str) -> list[float]:
    return [figures[key] for figures in rounds.get(column, ()) if key in figures]


def ratio(rounds: Rounds, column: str, other: str, key: str) -> Spread | None:
    """`column ÷ other` within each round, because the speed of a machine changes between rounds."""
    pairs = zip(values(rounds, column, key), values(rounds, other, key))
    return Spread.of([ours / theirs for ours, theirs in pairs if theirs])


def kafka_trouble(rounds: Rounds, key: str) -> str | None:
    """Why a comparison with Kafka would mislead. `key` is the throughput of the row."""
    rate = Spread.of(values(rounds, "kafka", key))
    if rate and rate.most > TROUBLE_SPREAD * rate.least:
        return f"Kafka's fastest round was more than {TROUBLE_SPREAD} times as fast as its slowest"
    return None


def number(value: float) -> str:
    """Three digits: more would be noise."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if abs(rounded) >= 100 else f"{rounded:#.3g}"


def as_json(about: dict[str, Any], rows: dict[str, Rounds]) -> str:
    """One line for each row."""

    def line(id: str, rounds: Rounds) -> str:
        rounded = json.loads(json.dumps(rounds), parse_float=lambda it: float(f"{float(it):.5g}"))
        return f" {json.dumps(id)}: {json.dumps(rounded, separators=(',', ':'))}"

    lines = ",\n".join(line(id, rounds) for id, rounds in rows.items())
    return f'{{"about": {json.dumps(about, indent=1)},\n"rows": {{\n{lines}\n}}}}\n'
