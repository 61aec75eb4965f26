"""Starts the image for Testcontainers as each module does, with that module's own script."""

import json
import re
import time
from functools import partial

from artifacts.oci import CONFLUENT_TAG
from artifacts.project import VERSION

from . import testcontainers_modules as modules
from .sandbox import Container, Network, failure, wait_until
from .testcontainers_image import ModuleContainer, build_layer

NAME = "klamm-testcontainers"
# docs/testcontainers.md has this command.
UNTIL_READY = ["sh", "-c", "until klamm health; do sleep 0.1; done"]


def fetch() -> None:
    """The scenarios have no network."""
    modules.fetch()
    build_layer()


def start(container: ModuleContainer) -> ModuleContainer:
    """Returns as soon as the module would."""
    container.start_command()
    container.copy_script()
    container.wait_for_log(container.request.line)
    return container


def assert_serves(network: Network, container: ModuleContainer, inner_address: str) -> None:
    # Unlike the other commands, this one does not retry.
    container.klamm("health")
    on_host = f"-b localhost:{container.port}"
    (broker,) = json.loads(network.klamm(f"cluster brokers --output json {on_host}"))
    assert (broker["host"], broker["port"]) == ("localhost", container.port), broker
    network.klamm(f"topic create orders {on_host}")
    network.klamm(f"produce orders {on_host}", input="hello\n")
    read = network.klamm(f"consume orders --group readers --from-beginning -e {on_host}")
    assert read == "hello\n"
    assert json.loads(network.klamm(f"schema list --output json {on_host}")) == []
    other = Container(network, "application", {}, {})
    assert other.klamm(f"consume orders --from-beginning -e -b {inner_address}") == "hello\n"
    # The start scripts continue after a failed command.
    assert not re.search("not found|No such file|Permission denied", container.log())


def assert_stops_cleanly(container: ModuleContainer) -> None:
    assert container.stop() == 0
    assert "all logs are closed" in container.log()


def testcontainers_for_java(network: Network) -> None:
    # The second address is that of `withListener`.
    for maker, address in (("confluent", "confluent:9093"), ("apache", "kafka:19092")):
        container = ModuleContainer(network, maker, partial(modules.java, maker))
        network.resolve({"kafka": [container.ip]})
        assert_serves(network, start(container), address)
        assert_stops_cleanly(container)


def testcontainers_for_go(network: Network) -> None:
    container = start(ModuleContainer(network, "go", modules.go))
    assert_serves(network, container, "go:9092")
    assert_stops_cleanly(container)
    # A restart finds the files that the first start has edited.
    container.start_command()
    container.exec(UNTIL_READY)
    assert container.klamm("consume orders --from-beginning -e -b go:9092") == "hello\n"
    assert container.stop() == 0


def testcontainers_for_python(network: Network) -> None:
    for mode, tag in (("default", "latest"), ("kraft", CONFLUENT_TAG)):
        module = partial(modules.python, f"{NAME}:{tag}", mode)
        container = start(ModuleContainer(network, mode, module))
        assert_serves(network, container, f"{mode}:9092")
        assert_stops_cleanly(container)


def testcontainers_for_node(network: Network) -> None:
    # With a version below 8, the default is ZooKeeper.
    for mode, tag in (("default", VERSION), ("kraft", CONFLUENT_TAG)):
        module = partial(modules.node, f"{NAME}:{tag}", mode)
        container = start(ModuleContainer(network, mode, module))
        # This module waits only for a line that its own command prints.
        container.exec(UNTIL_READY)
        assert_serves(network, container, f"{mode}:9092")
        assert_stops_cleanly(container)


def testcontainers_without_a_ready_broker(network: Network) -> None:
    idle = ModuleContainer(network, "idle", modules.go)
    idle.start_command()

    invalid = ModuleContainer(network, "invalid", modules.go)
    invalid.env["KAFKA_NUM_PARTITIONS"] = "many"
    invalid.start_command()
    invalid.copy_script()
    assert invalid.exit_status() == 2

    lonely = ModuleContainer(network, "lonely", modules.go)
    lonely.env["KAFKA_CONTROLLER_QUORUM_VOTERS"] = "1@lonely:9094,2@idle:9094,3@invalid:9094"
    lonely.start_command()
    lonely.copy_script()
    port_check = ["nc", "127.0.0.1", "8080", "-e", "true"]
    wait_until("the node listens", lambda: not failure(lambda: lonely.exec(port_check)))
    # Time for several checks of the image's script.
    time.sleep(0.5)
    assert lonely.stop() == 0

    # It still waits for its script.
    assert idle.stop() == 143
    for container in (idle, invalid, lonely):
        assert not re.search(container.request.line, container.log())


ALL = [
    testcontainers_for_java,
    testcontainers_for_go,
    testcontainers_for_python,
    testcontainers_for_node,
    testcontainers_without_a_ready_broker,
]
