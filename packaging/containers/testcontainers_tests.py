"""Starts the image for Testcontainers as its Java module does, with that module's own script."""

import json
import re
import tarfile
from io import BytesIO

from artifacts import layers
from artifacts.dockerfile import TESTCONTAINERS_IMAGE
from artifacts.project import NATIVE, PACKAGING, ROOT, output

from .sandbox import WORK, Container, Network, new_volume, run, wait_until

MODULE = PACKAGING / "containers/testcontainers"
DOWNLOADS = ROOT / "target/testcontainers"


def fetch() -> None:
    """The scenarios have no network."""
    DOWNLOADS.mkdir(parents=True, exist_ok=True)
    output(
        *("mvn", "-B", "-q", "-f", MODULE / "pom.xml", f"-DoutputDirectory={DOWNLOADS}/jars"),
        "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies",
    )
    (DOWNLOADS / "shell.tar").write_bytes(layers.shell(NATIVE, DOWNLOADS, 0).tar())


def start_as_module(network: Network, maker: str) -> tuple[Container, int]:
    """Returns the container and its mapped port, as soon as the module would."""
    port = network.publish("127.0.0.1", 0, lambda: (container.ip, 9092))
    describe = ["java", "-cp", f"{DOWNLOADS}/jars/*", f"{MODULE}/Describe.java"]
    asked = json.loads(run(*describe, maker, maker, str(port)))
    image = TESTCONTAINERS_IMAGE
    container = Container(network, maker, asked["env"], {image.volume: new_volume(*image.user)})
    with tarfile.open(fileobj=BytesIO((DOWNLOADS / "shell.tar").read_bytes())) as shell:
        shell.extractall(container.root)
    (container.root / "tmp").mkdir()
    network.resolve({maker: [container.ip], "kafka": [container.ip]})
    container.start(asked["command"], image)
    # The module copies the script into the running container.
    script = WORK / "script"
    script.write_text(asked["script"])
    script.chmod(asked["script_mode"] & 0o777)
    script.rename(container.root / asked["script_path"][1:])

    def has_logged_line() -> bool:
        container.assert_running()
        return any(re.fullmatch(asked["line"], line) for line in container.log().splitlines())

    wait_until("the log has the line of the module", has_logged_line)
    return container, port


def testcontainers_module_starts_the_image(network: Network) -> None:
    for maker in ("confluent", "apache"):
        container, port = start_as_module(network, maker)
        on_host = f"-b localhost:{port}"
        (broker,) = json.loads(network.klamm(f"cluster brokers --output json {on_host}"))
        assert (broker["host"], broker["port"]) == ("localhost", port), broker
        network.klamm(f"topic create orders {on_host}")
        network.klamm(f"produce orders {on_host}", input="hello\n")
        read = network.klamm(f"consume orders --group readers --from-beginning -e {on_host}")
        assert read == "hello\n"
        assert json.loads(network.klamm(f"schema list --output json {on_host}")) == []
    # The listener of `withListener`, from another container.
    other = Container(network, "application", {}, {})
    assert other.klamm("consume orders --from-beginning -e -b kafka:19092") == "hello\n"


ALL = [testcontainers_module_starts_the_image]
