"""Prints as JSON what Testcontainers' Python module would ask of Docker. Connects to nothing.

Arguments: the image, default or kraft, the mapped port.
"""

import json
import shlex
import sys
import tarfile
from typing import IO, Any
from unittest.mock import MagicMock, patch

# These libraries are not installed, so the module cannot look for a Docker daemon.
DOCKER_PARTS = ["context", "errors", "models.containers", "models.images", "types"]
for name in ("dotenv", "wrapt", "docker", *(f"docker.{part}" for part in DOCKER_PARTS)):
    sys.modules[name] = MagicMock(ExecResult=object)

from testcontainers.community.kafka import KafkaContainer  # noqa: E402
from testcontainers.core.config import ConnectionMode  # noqa: E402


def describe(image: str, mode: str, mapped_port: str) -> dict[str, Any]:
    asked: dict[str, Any] = {}

    def note_script(_directory: str, archive: IO[bytes]) -> None:
        with tarfile.open(fileobj=archive) as files:
            entry = files.next()
            assert entry and (script := files.extractfile(entry))
            text = script.read().decode()
            asked.update(script=text, script_path=entry.name, script_mode=entry.mode)

    docker = MagicMock()
    docker.get_connection_mode.return_value = ConnectionMode.docker_host
    docker.host.return_value = "localhost"
    docker.port.return_value = mapped_port
    docker.create.return_value = MagicMock(status="running", put_archive=note_script)
    with (
        patch("testcontainers.core.container.DockerClient", return_value=docker),
        patch("testcontainers.core.container.Reaper"),
        patch("testcontainers.community.kafka.LogMessageWaitStrategy") as waiting,
    ):
        kafka = KafkaContainer(image)
        (kafka.with_kraft() if mode == "kraft" else kafka).start()
    created = docker.create.call_args.kwargs
    return asked | {
        "env": {name: str(value) for name, value in created["environment"].items()},
        "command": shlex.split(created["command"]),
        "port": kafka.port,
        "line": waiting.call_args.args[0].pattern,
    }


if __name__ == "__main__":
    print(json.dumps(describe(*sys.argv[1:])))
