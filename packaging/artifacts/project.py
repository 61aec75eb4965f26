"""What all parts of a release share: the version, the architectures, and running a command."""

import platform
import shlex
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

PACKAGING = Path(__file__).resolve().parent.parent
ROOT = PACKAGING.parent
VERSION: str = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
INSTALL_TOOLS = "run packaging/install-tools"


@dataclass(frozen=True)
class Architecture:
    # As `uname -m` prints it.
    machine: str
    # As Debian and container images name it.
    name: str

    @property
    def target(self) -> str:
        return f"{self.machine}-unknown-linux-gnu"

    @property
    def is_native(self) -> bool:
        return self.machine == platform.machine()

    def tool(self, name: str) -> str:
        """The compiler's or binutils' program for this architecture."""
        return f"{self.machine}-linux-gnu-{name}"


ARCHITECTURES = [Architecture("x86_64", "amd64"), Architecture("aarch64", "arm64")]
NATIVE = next(it for it in ARCHITECTURES if it.is_native)


def output(
    *words: str | Path, cwd: Path = ROOT, env: dict[str, str] | None = None, input: str = ""
) -> str:
    """The output of a command. Ends the program if the command fails."""
    try:
        ran = subprocess.run(words, cwd=cwd, env=env, input=input, capture_output=True, text=True)
    except FileNotFoundError:
        sys.exit(f"{words[0]} is not installed; {INSTALL_TOOLS}")
    if ran.returncode != 0:
        sys.exit(f"{shlex.join(map(str, words))} failed:\n{ran.stdout[-2000:]}{ran.stderr[-4000:]}")
    return ran.stdout
