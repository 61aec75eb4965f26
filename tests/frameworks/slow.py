"""Fetches the frameworks that the quick run leaves out. Each function returns its suite's variables."""

from pathlib import Path

from fetch import CACHE, _maven, _stamped

HERE = Path(__file__).resolve().parent


def _build(what: str, name: str, *goals: str) -> Path:
    folder, target = HERE / name, CACHE / name
    places = (f"-Doutput={target}", f"-DoutputDirectory={target / 'lib'}")

    def build() -> None:
        _maven(folder, *places, *goals, "dependency:copy-dependencies")

    _stamped(what, target, sorted(folder.rglob("*.*")), build)
    return target


def flink() -> dict[str, str]:
    target = _build("Flink", "flink-job", "compile")
    return {"FLINK": f"{target / 'classes'}:{target / 'lib'}/*"}


def debezium() -> dict[str, str]:
    return {"PLUGINS": str(_build("Debezium", "debezium-plugin"))}


SUITES = {"flink": flink, "debezium": debezium}
