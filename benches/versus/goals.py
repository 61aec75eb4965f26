"""What klamm should reach. A run prints which goals it has missed."""

from dataclasses import dataclass

from .results import Rounds, Spread, number, ratio, values
from .rows import PERF_TESTS, PERF_TESTS_FROM_MEMORY, ROWS


@dataclass(frozen=True)
class Goal:
    """`column ÷ (times × other)` reaches `bound`. Without `other`, the figure itself does."""

    row: str
    key: str
    other: str | None
    bound: float
    column: str = "klamm"
    times: int = 1

    def reached(self, rounds: Rounds) -> float | None:
        if self.other is None:
            spread = Spread.of(values(rounds, self.column, self.key))
        else:
            spread = ratio(rounds, self.column, self.other, self.key)
        return spread.median / self.times if spread else None


GOALS = (
    *(Goal(row.id, "records_per_second", "kafka", 1.1) for row in PERF_TESTS),
    *(Goal(row.id, "p99_ms", "kafka", 1) for row in PERF_TESTS),
    *(Goal(row.id, "records_per_second", "kafka", 1.1) for row in PERF_TESTS_FROM_MEMORY),
    Goal("durable-small", "requests_per_second", "floor", 0.8),
    Goal("durable-16k", "mib_per_second", "floor", 0.9),
    Goal("synced-clients", "records_per_second", "redis", 1.1),
    Goal("synced-clients", "p99_ms", "redis", 1),
    Goal("small", "requests_per_second", "floor", 0.85),
    Goal("small", "cpu_us_per_request", "floor", 1.25),
    Goal("16k", "mib_per_second", "floor", 0.9),
    Goal("256k", "mib_per_second", "floor", 0.9),
    Goal("cluster-small", "cpu_us_per_request", "one-replica", 1.3, times=3),
    Goal("cluster-16k", "cpu_s_per_gib", "one-replica", 1.15, times=3),
    Goal("cluster-latency", "p50_us", "one-replica", 2.5),
    Goal("cluster-latency", "p99_us", "one-replica", 4),
    Goal("cluster-16k", "mib_per_second", "klamm", 0.7, column="on-ack"),
    Goal("cluster-small", "requests_per_second", "floor", 0.65),
    Goal("cluster-small", "cpu_us_per_request", "floor", 1.5),
    Goal("cluster-16k", "mib_per_second", "floor", 0.8),
    Goal("cluster-16k", "cpu_s_per_gib", "floor", 1.3),
    *(Goal(row, "p50_round_trips", None, 1.2) for row in ("far-connections", "far-partitions")),
    *(Goal(row, "p99_round_trips", None, 1.4) for row in ("far-connections", "far-partitions")),
    Goal("far-bulk", "mib_per_second", None, 40),
    Goal("far-transaction", "p50_round_trips", "kafka", 0.5),
    Goal("far-commit", "p50_round_trips", None, 1.3),
    Goal("far-follower", "p50_round_trips", None, 1.8),
    Goal("tls-memory", "produce_mib_per_second", "kafka", 2.5),
    Goal("tls", "fetch_mib_per_second", "kafka", 2.5),
    Goal("start", "rss_mib", None, 20),
    Goal("page-tables", "page_tables_mib", None, 32),
    Goal("cold-tails", "reads", None, 500),
    *(Goal("frozen-disk", key, None, 0.2) for key in ("wait_3", "wait_20")),
    Goal("recovery", "read_mib", None, 32),
    Goal("small-batches", "writes_per_mib", None, 30),
    Goal("idle-partitions", "cpu_ratio", None, 1.5),
    Goal("steady", "p99_us", "kafka", 0.25),
    Goal("far-steady", "p99_round_trips", None, 2),
    Goal("small-nodes", "lost_nodes", None, 0),
)


def verdicts(rows: dict[str, Rounds]) -> list[str]:
    """A line for each goal whose columns were measured."""
    lines = []
    for goal in GOALS:
        figure = next(it for it in ROWS[goal.row].figures if it.key == goal.key)
        reached = goal.reached(rows.get(goal.row, {}))
        if reached is None:
            continue
        is_met = reached >= goal.bound if figure.more_is_better else reached <= goal.bound
        divisor = f"{goal.times} × {goal.other}" if goal.times > 1 else goal.other
        what = f"{goal.column} ÷ {divisor}" if divisor else goal.column
        lines.append(
            f"{'met   ' if is_met else 'MISSED'} {goal.row}, {figure.unit}, {what}: "
            f"{number(reached)}, goal {'≥' if figure.more_is_better else '≤'} {goal.bound:g}"
        )
    return lines
