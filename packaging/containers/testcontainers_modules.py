"""Downloads Testcontainers' Kafka modules, and finds out what each would ask of Docker."""

import json
import os
import re
import shutil
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from artifacts.project import PACKAGING, ROOT, output

from .sandbox import run

PROGRAMS = PACKAGING / "containers/testcontainers"
DOWNLOADS = ROOT / "target/testcontainers"
# pom.xml has the version for Java.
GO_MODULE = "github.com/testcontainers/testcontainers-go/modules/kafka@v0.45.0"
PYTHON_PACKAGES = ["testcontainers==4.16.0", "packaging==26.4", "typing-extensions==4.16.0"]
NODE_PACKAGES = ["@testcontainers/kafka@12.2.0", "testcontainers@12.2.4", "compare-versions@6.1.1"]


@dataclass(frozen=True)
class Request:
    env: dict[str, str]
    command: list[str]
    # The container's port for clients on the host.
    port: int
    # The module copies this start script into the running container.
    script: str
    script_path: str
    script_mode: int
    # The module returns to the test once the log matches this pattern.
    line: str
    # None keeps that of the image.
    entrypoint: list[str] | None = None


# Takes the container's host name and the mapped port.
Module = Callable[[str, int], Request]


def fetch() -> None:
    """Leaves out the dependencies for Go, Python and Node, which would take most of the time."""
    DOWNLOADS.mkdir(parents=True, exist_ok=True)
    output(
        *("mvn", "-B", "-q", "-f", PROGRAMS / "pom.xml", f"-DoutputDirectory={DOWNLOADS}/jars"),
        "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
    )
    env = os.environ | {"GOMODCACHE": str(DOWNLOADS / "go")}
    output("go", "mod", "download", "-modcacherw", GO_MODULE, cwd=DOWNLOADS, env=env)
    pip = [sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile"]
    output(*pip, "--target", emptied(DOWNLOADS / "python"), *PYTHON_PACKAGES)
    node = emptied(DOWNLOADS / "node")
    for package in json.loads(output("npm", "pack", "--json", *NODE_PACKAGES, cwd=node)):
        folder = emptied(node / "node_modules" / package["name"])
        output("tar", "-xf", node / package["filename"], "--strip-components=1", cwd=folder)


def emptied(folder: Path) -> Path:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder


def java(maker: str, host: str, port: int) -> Request:
    program = ["java", "-cp", f"{DOWNLOADS}/jars/*", f"{PROGRAMS}/Describe.java"]
    return Request(**json.loads(run(*program, maker, host, str(port))))


def python(image: str, mode: str, _host: str, port: int) -> Request:
    # -S hides the installed packages, which may include a Docker client.
    program = [sys.executable, "-S", f"{PROGRAMS}/describe.py"]
    env = {"PYTHONPATH": str(DOWNLOADS / "python"), "HOME": str(DOWNLOADS)}
    return Request(**json.loads(run(*program, image, mode, str(port), env=env)))


def node(image: str, mode: str, host: str, port: int) -> Request:
    program = ["node", f"{PROGRAMS}/describe.mjs", f"{DOWNLOADS}/node"]
    return Request(**json.loads(run(*program, image, mode, host, str(port))))


def go(host: str, port: int) -> Request:
    """Reads the module's source, because compiling it with its Docker client is too slow for CI."""
    source = (DOWNLOADS / "go" / GO_MODULE / "kafka.go").read_text()

    def find(pattern: str) -> str:
        found: list[str] = re.findall(pattern, source)
        assert len(found) == 1, f"kafka.go has {len(found)} matches of {pattern}"
        return found[0]

    values = {
        "starterScript": find(r'starterScript = "(.*)"'),
        "host": find(r'host := "(.*)"'),
        "strconv.Itoa(math.MaxInt)": str(2**63 - 1),
    }

    def evaluate(concatenation: str) -> str:
        terms = [term.strip() for term in concatenation.split("+")]
        return "".join(json.loads(it) if it.startswith('"') else values[it] for it in terms)

    variables = re.findall(r'"(\w+)": +(.*),', find(r"// envVars \{([^}]*)"))
    # The module's other assignments apply only with its option WithTLS.
    voters = "KAFKA_CONTROLLER_QUORUM_VOTERS"
    variables.append((voters, find(rf'req\.Env\["{voters}"\] = (.*)')))
    listener = find(r'PortEndpoint\(ctx, publicPort, "(\w+)"\)')
    return Request(
        env={name: evaluate(value) for name, value in variables},
        entrypoint=[evaluate(find(r"WithEntrypoint\((.*)\)"))],
        command=[evaluate(word) for word in find(r"WithCmd\((.*)\)").split(", ")],
        port=int(find(r'publicPort += "(\d+)/tcp"')),
        script=find(r"starterScriptContent = `([^`]*)`") % (f"{listener}://localhost:{port}", host),
        script_path=values["starterScript"],
        script_mode=int(find(r"starterScript, 0o(\d+)\)"), 8),
        line=evaluate(find(r"wait\.ForLog\((.*)\)\.AsRegexp")),
    )
