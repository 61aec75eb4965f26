"""The settings of the images. The Dockerfiles are their only source."""

import json
import re
from dataclasses import dataclass

from .project import PACKAGING


@dataclass(frozen=True)
class Image:
    env: dict[str, str]
    user: tuple[int, int]
    entrypoint: list[str]
    command: list[str]
    health_check: list[str]
    # Such as {"interval": "10s"}.
    health_options: dict[str, str]
    volume: str
    working_dir: str
    ports: list[str]
    stop_signal: str

    @staticmethod
    def read(*dockerfiles: str) -> Image:
        """Reads the last stage of each file. Each file builds on the one before."""
        lines: dict[str, str] = {}
        for name in dockerfiles:
            text = (PACKAGING / "docker" / name).read_text().replace("\\\n", " ")
            lines |= re.findall(r"^([A-Z]+) (.*)", text.rsplit("\nFROM ", 1)[1], re.MULTILINE)
        user, group = lines["USER"].split(":")
        options, check = lines["HEALTHCHECK"].split(" CMD ")
        return Image(
            env=dict(word.split("=", 1) for word in lines["ENV"].split()),
            user=(int(user), int(group)),
            entrypoint=json.loads(lines["ENTRYPOINT"]),
            command=json.loads(lines["CMD"]),
            health_check=json.loads(check),
            health_options=dict(re.findall(r"--([a-z-]+)=(\S+)", options)),
            volume=lines["VOLUME"],
            working_dir=lines["WORKDIR"],
            ports=lines["EXPOSE"].split(),
            stop_signal=lines["STOPSIGNAL"],
        )


IMAGE = Image.read("Dockerfile")
TESTCONTAINERS_IMAGE = Image.read("Dockerfile", "testcontainers/Dockerfile")
VOLUME_MODE = int(
    re.findall(r"install -d -m (\d+)", (PACKAGING / "docker/Dockerfile").read_text())[0], 8
)
