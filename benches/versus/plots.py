"""Draws how far klamm is ahead of Kafka, or behind it, in each row with a load."""

from pathlib import Path

import matplotlib
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter

from .page import Results, trouble
from .results import number, ratio
from .rows import CLUSTER_DEFAULTS, SINGLE

AHEAD, BEHIND = "#0b6e99", "#c4561d"


def draw(results: Results, path: Path) -> None:
    rows = [row for row in (*CLUSTER_DEFAULTS, *SINGLE) if not trouble(row, results)]
    picture = Figure(figsize=(11, 1 + 0.32 * len(rows)), layout="constrained")
    axes = picture.subplots()
    for place, row in enumerate(rows):
        figure = row.figures[0]
        pair = ("klamm", "kafka") if figure.more_is_better else ("kafka", "klamm")
        times = ratio(results[row.id], *pair, figure.key)
        assert times, f"{row.id} was not measured on both"
        colour = AHEAD if times.median >= 1 else BEHIND
        axes.plot([times.least, times.most], [place, place], color=colour, alpha=0.4, linewidth=3)
        axes.plot(times.median, place, "o", color=colour)
        beside = {"xytext": (7, -3), "textcoords": "offset points"}
        axes.annotate(number(times.median), (times.most, place), color=colour, **beside)
    titles = [f"{row.section.value}: {row.title.replace('`', '')}" for row in rows]
    axes.set_yticks(range(len(rows)), titles, fontsize=8)
    axes.set_ylim(len(rows) - 0.5, -0.5)
    axes.axvline(1, color="#555555", linewidth=1)
    axes.set_xscale("log")
    axes.set_xticks([0.5, 1, 2, 5, 10, 20], ["0.5", "1", "2", "5", "10", "20"])
    axes.xaxis.set_minor_formatter(NullFormatter())
    axes.set_xlabel("times as fast as Kafka: median and range of the rounds")
    axes.grid(color="#e4e4e4")
    axes.spines[["top", "right"]].set_visible(False)
    # The same results give the same file.
    with matplotlib.rc_context({"svg.hashsalt": "klamm", "svg.fonttype": "none"}):
        picture.savefig(path, metadata={"Date": None})
