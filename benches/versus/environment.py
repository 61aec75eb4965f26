"""The working directory of the benchmarks, and the Python packages that they need."""

import importlib.util
import os
import subprocess
import sys
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "versus-kafka"


def prepare(*packages: str) -> None:
    """Creates the directory. Starts again in a virtual environment if a package is missing."""
    WORK.mkdir(parents=True, exist_ok=True)
    if all(importlib.util.find_spec(name) for name in packages):
        return
    home = WORK / "venv-3"
    python = home / "bin" / "python"
    if not (home / "complete").exists():
        print("installing matplotlib and confluent-kafka", flush=True)
        venv.create(home, with_pip=True, clear=True)
        requirements = Path(__file__).parent / "requirements.txt"
        subprocess.run([python, "-m", "pip", "install", "-q", "-r", requirements], check=True)
        (home / "complete").touch()
    os.execv(python, [str(python), *sys.argv])
