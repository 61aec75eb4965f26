"""What docs/running.md and docs/testcontainers.md promise about the image and the Compose files."""

import json
import os
from pathlib import Path
from typing import Any

from artifacts.dockerfile import VOLUME_MODE

from .sandbox import (
    IMAGE,
    PACKAGING,
    PATIENCE,
    WORK,
    Container,
    Network,
    failure,
    new_certificate,
    new_volume,
    run,
    wait_until,
)


class Project:
    """The services of a Compose file."""

    def __init__(self, network: Network, file: str) -> None:
        env = {"PATH": os.environ["PATH"], "HOME": str(WORK)}
        config = run("docker-compose", "-f", PACKAGING / file, "config", "--format=json", env=env)
        self.network = network
        self.services: dict[str, Any] = json.loads(config)["services"]
        self.containers: dict[str, Container] = {}
        self.volumes = {name: new_volume(*IMAGE.user) for name in self.services}
        for name, service in self.services.items():
            for port in service.get("ports", []):
                self.publish(name, int(port["published"]), port["target"])

    def publish(self, name: str, published: int, target: int) -> None:
        self.network.publish("127.0.0.1", published, lambda: (self.containers[name].ip, target))

    def start(self, *names: str) -> None:
        for name in names:
            service = self.services[name]
            targets = [volume["target"] for volume in service.get("volumes", [])]
            assert targets in ([], [IMAGE.volume]), targets
            mounts = {IMAGE.volume: self.volumes[name]}
            container = Container(self.network, name, service["environment"], mounts)
            self.network.resolve({name: [container.ip]})
            container.start(IMAGE.command)
            self.containers[name] = container

    def health_check(self, name: str) -> list[str]:
        own = self.services[name].get("healthcheck")
        return own["test"][1:] if own else IMAGE.health_check

    def wait(self, *names: str) -> None:
        for name in names:
            wait_until_healthy(self.containers[name], self.health_check(name))

    def assert_serves(self, *names: str) -> None:
        """Checks the ids, commands in a container, and clients on the host."""
        last = self.containers[names[-1]]
        hosts = {it["id"]: it["host"] for it in last.json("cluster brokers")}
        assert list(hosts) == [self.node_id(name) for name in names], hosts
        assert len(names) == 1 or list(hosts.values()) == list(names), hosts
        last.klamm(f"topic create orders -p {2 * len(names)}")
        numbers = [f"{number}" for number in range(50)]
        last.klamm("produce orders --key-separator :", "".join(f"{n}:{n}\n" for n in numbers))
        port = self.services[names[0]]["ports"][0]["published"]
        read = self.network.klamm(f"consume orders --from-beginning -e -b 127.0.0.1:{port}")
        assert sorted(read.split(), key=int) == numbers

    def node_id(self, name: str) -> int:
        env = self.services[name]["environment"]
        return int(next((v for k, v in env.items() if k.endswith(("NODE_ID", "BROKER_ID"))), 1))


def wait_until_healthy(container: Container, check: list[str] = IMAGE.health_check) -> None:
    def is_healthy() -> bool:
        container.assert_running()
        return not failure(lambda: container.exec(check))

    wait_until(f"{container.name} is healthy", is_healthy)


def docker_run(network: Network, env: dict[str, str], mounts: dict[str, Path]) -> Container:
    container = Container(network, "klamm", env, {IMAGE.volume: new_volume(*IMAGE.user)} | mounts)
    container.start(IMAGE.command)
    return container


def compose_node_serves(network: Network) -> None:
    project = Project(network, "docker/compose.yaml")
    project.start("klamm")
    project.wait("klamm")
    project.assert_serves("klamm")


def compose_cluster_serves(network: Network) -> None:
    project = Project(network, "docker/cluster.yaml")
    names = ["klamm1", "klamm2", "klamm3"]
    project.start("klamm3", "klamm1")
    first = project.containers["klamm1"]
    wait_until("it waits for klamm2", lambda: "not in a cluster yet" in first.log())
    for check in (IMAGE.health_check, project.health_check("klamm1")):
        assert "not ready" in failure(lambda: first.exec(check))
    assert "not ready" in failure(lambda: first.exec([*IMAGE.health_check, "--http="]))
    project.start("klamm2")
    project.wait(*names)
    project.assert_serves(*names)
    assert [project.node_id(name) for name in names] == [1, 2, 3]

    project.containers["klamm2"].remove()
    project.start("klamm2")
    project.wait("klamm2")
    project.containers["klamm2"].klamm("cluster status --can-stop 3")


def secured_containers_are_healthy(network: Network) -> None:
    new_certificate(WORK / "tls", "DNS:broker.example")
    mounts = {"/tls": WORK / "tls", "/ca.crt": WORK / "ca.crt"}
    tls = {"KLAMM_LISTENERS": "SSL://:9093", "KLAMM_SSL_KEYSTORE_LOCATION": "/tls"}
    mutual = {"KLAMM_SSL_CLIENT_AUTH": "required", "KLAMM_SSL_TRUSTSTORE_LOCATION": "/ca.crt"}
    secure = {"KLAMM_SECURE": "true", "KLAMM_LISTENERS": "SASL_SSL://0.0.0.0:9092"}
    for env in (tls, tls | mutual, secure):
        container = docker_run(network, env, mounts)
        wait_until_healthy(container)
        container.exec([*IMAGE.health_check, "--http="])
        container.klamm("topic create orders")
    # A node that has joined a cluster has no login of its own.
    (container.root / "var/lib/klamm/security/client.properties").unlink()
    container.exec([*IMAGE.health_check, "--http="])


def mapped_port_is_set_after_the_start(network: Network) -> None:
    """The recipe for tests that start the container themselves."""
    env = {
        "KLAMM_LISTENERS": "HOST://:9092,CONTAINERS://:29092",
        "KLAMM_LISTENER_SECURITY_PROTOCOL_MAP": "HOST:PLAINTEXT,CONTAINERS:PLAINTEXT",
        "KLAMM_INTER_BROKER_LISTENER_NAME": "CONTAINERS",
    }
    container = docker_run(network, env, {})
    port = network.publish("127.0.0.1", 0, lambda: (container.ip, 9092))
    wait_until_healthy(container)
    container.klamm(
        f"config alter --broker 1 --add-config advertised.listeners=HOST://127.0.0.1:{port}"
    )
    (broker,) = json.loads(network.klamm(f"cluster brokers --output json -b 127.0.0.1:{port}"))
    assert (broker["host"], broker["port"]) == ("127.0.0.1", port), broker
    container.klamm("topic create orders")
    network.klamm(f"produce orders -b 127.0.0.1:{port}", input="hello\n")
    assert container.klamm("consume orders --from-beginning -e") == "hello\n"


def variables_of_kafka_work(network: Network) -> None:
    project = Project(network, "containers/from-kafka.yaml")
    project.start(*reversed(project.services))
    project.wait(*project.services)
    for names in (["apache"], ["bitnami"], ["zookeeper-era"], ["kafka1", "kafka2", "kafka3"]):
        project.assert_serves(*names)
    for variable in ("KAFKA_LOG_DIRS", "KAFKA_HEAP_OPTS"):
        assert f"ignoring {variable}" in project.containers["apache"].log()

    stranger = "topic list --timeout 10 -b 127.0.0.1:9097"
    assert failure(lambda: network.klamm(stranger))
    network.klamm(f"{stranger} --user alice --mechanism PLAIN", {"KLAMM_PASSWORD": "wonderland"})

    # The directory has kept the secret that klamm derived for the open cluster.
    project.containers["kafka3"].remove()
    env = {"KLAMM_AUTHORIZER_CLASS_NAME": "StandardAuthorizer"}
    secured = docker_run(network, env, {IMAGE.volume: project.volumes["kafka3"]})
    assert secured.process and secured.process.wait(PATIENCE) == 2
    assert "KLAMM_CLUSTER_SECRET" in secured.log()


def mounts_of_kafka_are_not_ignored(network: Network) -> None:
    own, other = new_volume(*IMAGE.user), new_volume(*IMAGE.user)
    (WORK / "server.properties").write_text("num.partitions=3\n")
    mounts = {
        "/var/lib/kafka/data": other,
        "/etc/kafka/server.properties": WORK / "server.properties",
    }
    refused = docker_run(network, {}, {IMAGE.volume: own} | mounts)
    assert refused.process and refused.process.wait(PATIENCE) == 2
    assert all(path in refused.log() for path in mounts), refused.log()

    first = docker_run(network, {}, {IMAGE.volume: own})
    wait_until_healthy(first)
    first.remove()
    # The file may have the security of the broker, so a node with data refuses it, too.
    refused = docker_run(network, {}, {IMAGE.volume: own} | mounts)
    assert refused.process and refused.process.wait(PATIENCE) == 2
    second = docker_run(network, {}, {IMAGE.volume: own, "/var/lib/kafka/data": other})
    wait_until_healthy(second)
    assert "/var/lib/kafka/data" in failure(lambda: second.klamm("cluster status"))


def image_runs_with_any_user(network: Network) -> None:
    """Docker gives a new volume and a tmpfs the mode of the image's folder."""
    volume, scratch = new_volume(0, 0), new_volume(0, 0)
    mounts, env = (
        {IMAGE.volume: volume, "/tmp": scratch},
        {"KLAMM_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:19092"},
    )
    for folder in (volume, scratch):
        folder.chmod(VOLUME_MODE)
    for options in (["--temporary"], []):
        container = Container(network, "klamm", {} if options else env, mounts, (1234, 1234))
        container.start([*IMAGE.command, *options, "--topic", "orders:2"])
        wait_until_healthy(container)
        assert container.json("topic list")[0]["records"] == 0
        container.remove()
    assert "bootstrap.servers=localhost:19092" in container.log(), container.log()
    assert (volume / "orders-0").exists()
    assert not [it for it in volume.rglob("*") if it.stat().st_mode & 0o007]


ALL = [
    mounts_of_kafka_are_not_ignored,
    image_runs_with_any_user,
    variables_of_kafka_work,
    compose_cluster_serves,
    compose_node_serves,
    secured_containers_are_healthy,
    mapped_port_is_set_after_the_start,
]
