"""Compiles the static binaries. Decision 55 has the reasons."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from . import training
from .project import INSTALL_TOOLS, ROOT, Architecture, output


def rust_libraries(architecture: Architecture) -> Path:
    return Path(
        output("rustc", "--print", "target-libdir", "--target", architecture.target).strip()
    )


def llvm_profdata(architecture: Architecture) -> Path:
    return rust_libraries(architecture).parent / "bin/llvm-profdata"


def check_tools(architecture: Architecture) -> None:
    """Fails now for what would otherwise fail after the first build."""
    if not any(rust_libraries(architecture).glob("libstd-*.rlib")):
        sys.exit(f"Rust lacks the standard library for {architecture.target}; {INSTALL_TOOLS}")
    output(architecture.tool("gcc"), "--version")
    if architecture.is_native and not llvm_profdata(architecture).exists():
        sys.exit(f"Rust lacks the component llvm-tools; {INSTALL_TOOLS}")


def cargo_build(architecture: Architecture, work: Path, *flags: str) -> Path:
    cargo_home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    rustflags = [
        "-Ctarget-feature=+crt-static",
        # A static binary would otherwise need /dev/urandom.
        '--cfg=getrandom_backend="linux_getrandom"',
        f"--remap-path-prefix={cargo_home}=cargo",
        *flags,
    ]
    target = f"target.{architecture.target}"
    # RUSTFLAGS would replace the flags here and in .cargo/config.toml.
    env = {name: value for name, value in os.environ.items() if not name.endswith("RUSTFLAGS")}
    command = [
        *("cargo", "build", "--locked", "--profile", "dist", "--bin", "klamm"),
        *("--target", architecture.target, "--target-dir", str(work)),
        *("--config", f"{target}.rustflags={json.dumps(rustflags)}"),
        *("--config", f"{target}.linker='{architecture.tool('gcc')}'"),
        *("--config", "profile.dist.debug=false"),
    ]
    if subprocess.run(command, cwd=ROOT, env=env).returncode != 0:
        sys.exit(f"klamm does not compile for {architecture.target}")
    return work / architecture.target / "dist/klamm"


def profile_of(architecture: Architecture, work: Path) -> Path:
    """Measures which code runs often. A later run reuses the profile of the same binary."""
    counts = work / "counts"
    counting = cargo_build(architecture, work, f"-Cprofile-generate={counts}")
    # Cargo compiles again if the name in the flag changes, but not if only the content does.
    profile = work / f"{output('sha256sum', counting)[:16]}.profdata"
    if not profile.exists():
        shutil.rmtree(counts, ignore_errors=True)
        training.train(counting)
        output(llvm_profdata(architecture), "merge", "--output", profile, counts)
    return profile


def build(architecture: Architecture, work: Path) -> Path:
    """The binary without symbols. Only one that runs on this machine is optimized with a profile."""
    flags = [f"-Cprofile-use={profile_of(architecture, work)}"] if architecture.is_native else []
    stripped = work / architecture.target / "klamm"
    output(architecture.tool("strip"), "-o", stripped, cargo_build(architecture, work, *flags))
    return stripped
