"""What docs/kubernetes.md promises."""

import ssl
import subprocess
import threading
from pathlib import Path
from typing import Any

from .kubernetes import NAME, NAMESPACE, WITH_LOOKUP, Release, pod_object
from .sandbox import (
    HOST_IP,
    PATIENCE,
    WORK,
    Container,
    Network,
    failure,
    new_certificate,
    new_volume,
    wait_until,
)

BOOTSTRAP = f"{NAME}.{NAMESPACE}.svc"
CERTIFICATE_NAMES = f"DNS:{BOOTSTRAP},DNS:*.{NAME}-nodes.{NAMESPACE}.svc,IP:{HOST_IP}"
FIRST_NODE_PORT = 31090

# Each record of the backlog needs its own fetch, so a node serves long before it is in sync.
SLOW_FOLLOWERS = {"replica.fetch.max.bytes": 4000}
BACKLOG = ("x" * 4000 + "\n") * 200


class Load:
    """A producer in another pod, which writes the numbers from 0 on with acks=all."""

    def __init__(self, pod: Container, options: str) -> None:
        self.pod, self.options, self.count = pod, options, 0
        self.process = pod.start(f"produce orders --acks all {options}".split())
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self) -> None:
        assert self.process.stdin
        with self.process.stdin as lines:
            while not self.is_over.wait(0.05):
                print(self.count, file=lines, flush=True)
                self.count += 1

    def finish(self) -> list[int]:
        """Returns the acknowledged numbers."""
        self.is_over.set()
        self.thread.join()
        assert self.process.wait(PATIENCE) == 0, self.pod.log()
        assert self.count > 0
        return list(range(self.count))


def install(release: Release, values: dict[str, Any]) -> None:
    release.apply(values)
    assert release.spec["podManagementPolicy"] == "Parallel"
    pods = range(release.spec["replicas"])
    release.start(*reversed(pods))
    # No name resolves yet. A restored node needs none, and may be ready at once.
    assert "restore" in values or not any(release.is_ready(index) for index in pods)
    release.wait_until_ready(*pods)


def assert_others_may_stop(release: Release, index: int) -> None:
    """The promise of the readiness probe. It holds at once, so this does not wait."""
    release.pods[index].klamm(f"cluster status --can-stop {(index - 1) % 3}")


def wait_for_three_voters(pod: Container) -> None:
    wait_until(
        "any node may stop", lambda: not failure(lambda: pod.klamm("cluster status --can-stop 0"))
    )


def survive_faults(
    release: Release, values: dict[str, Any], login: str, env: dict[str, str]
) -> None:
    """Updates the pods, replaces a volume and kills all pods, while a client writes."""
    install(release, values | {"config": SLOW_FOLLOWERS})
    first = release.pods[0]
    wait_for_three_voters(first)
    nodes = [
        (it["id"], it["host"].split(".")[0], it["rack"]) for it in first.json("cluster brokers")
    ]
    assert nodes == [(n, f"{NAME}-{n}", f"zone-{n}") for n in range(3)], nodes
    first.klamm("topic create orders -p 3")
    first.klamm("topic create backlog --replica-assignment 0:1:2")
    mounts: dict[str, Path] = {"/ca.crt": WORK / "ca.crt"} if login else {}
    client = Container(release.network, "client", env, mounts)
    load = Load(client, f"-b {BOOTSTRAP}:9092 --timeout {PATIENCE} {login}")

    release.apply(values | {"config": SLOW_FOLLOWERS | {"log.retention.bytes": 10**10}})
    for index in (2, 1, 0):
        release.delete(index)
        if index == 2:
            first.klamm("produce backlog --acks 1 --batch-size 100", BACKLOG)
        release.start(index)
        release.wait_until_ready(index)
        assert_others_may_stop(release, index)
    assert "10000000000" in release.pods[0].klamm("config describe --topic orders --all")

    # Pod 0 is the one that would create a new cluster.
    release.delete(0, kill=True)
    del release.volumes[0]
    release.start(0)
    # Its name does not resolve yet, so it cannot become ready.
    assert f"pod {NAME}-0 is not ready" in failure(lambda: release.apply(values))
    release.wait_until_ready(0)
    assert_others_may_stop(release, 0)

    release.delete(0, 1, 2, kill=True)
    release.start(0, 1, 2)
    release.wait_until_ready(0, 1, 2)

    written = load.finish()
    consume = f"consume orders --from-beginning --exit-at-end {login}"
    inside = client.klamm(f"{consume} -b {BOOTSTRAP}:9092")
    outside = consume.replace("/ca.crt", str(WORK / "ca.crt"))
    outside = release.network.klamm(f"{outside} -b {HOST_IP}:{FIRST_NODE_PORT}", env)
    for read in (inside, outside):
        assert sorted(map(int, read.split())) == written, "records are lost or duplicated"


def open_cluster_survives_faults(network: Network) -> None:
    values = {"external": {"enabled": True, "allowOpen": True}}
    survive_faults(Release(network), values, "", {})


def secured_cluster_survives_faults(network: Network) -> None:
    release = Release(network)
    new_certificate(WORK / "certificate", CERTIFICATE_NAMES)
    security = {"enabled": True, "tlsSecret": "certificate"}
    values = {"external": {"enabled": True}, "security": security}
    release.apply(values)
    password = {"KLAMM_PASSWORD": release.secret(NAME, "admin-password") or ""}
    survive_faults(release, values, "--user admin --ca /ca.crt", password)

    stranger = f"topic list --timeout 10 -b {HOST_IP}:{FIRST_NODE_PORT}"
    for options in ("", f"--ca {WORK}/ca.crt", f"--ca {WORK}/ca.crt --user admin"):
        assert failure(lambda: network.klamm(f"{stranger} {options}", {"KLAMM_PASSWORD": "guess"}))

    new_certificate(WORK / "certificate", CERTIFICATE_NAMES)
    renewed = (WORK / "certificate/tls.crt").read_text()
    address = (HOST_IP, FIRST_NODE_PORT)
    wait_until("the certificate is renewed", lambda: ssl.get_server_certificate(address) == renewed)


def cluster_grows_and_shrinks(network: Network) -> None:
    release = Release(network)
    # Older versions of Kubernetes do not give the label to the pod.
    values = {"rackLabel": "example.org/missing"}
    install(release, values | {"replicas": 1})
    release.pods[0].klamm("topic create orders")
    release.pods[0].klamm("produce orders", "kept\n")

    release.apply(values | {"replicas": 3})
    release.start(1, 2)
    release.wait_until_ready(1, 2)
    release.delete(0)
    release.start(0)
    release.wait_until_ready(0)
    first, template = release.pods[0], release.spec["template"]
    wait_for_three_voters(first)

    def grow() -> None:
        release.apply(values | {"replicas": 4})
        assert release.spec["template"] == template, "the existing pods would restart"
        release.start(3)
        release.wait_until_ready(3)
        nodes = [(it["id"], it["rack"]) for it in release.pods[3].json("cluster brokers")]
        assert nodes == [(n, None) for n in range(4)], nodes

    grow()
    release.pods[3].klamm("topic create last --replica-assignment 3:0:1")
    command = first.command("klamm cluster remove 3".split())
    removal = subprocess.Popen(command, env=first.env, stderr=subprocess.PIPE, text=True)
    assert removal.stderr
    said = ""
    while "Stop it" not in said:
        line = removal.stderr.readline()
        assert line, f"the command has ended early: {said}"
        said += line
    release.apply(values | {"replicas": 3})
    release.delete(3)
    assert removal.wait(PATIENCE) == 0, removal.stderr.read()
    del release.volumes[3]
    grow()
    assert release.pods[3].klamm("consume orders --from-beginning --exit-at-end") == "kept\n"


def secured_cluster_is_restored(network: Network) -> None:
    release = Release(network)
    new_certificate(WORK / "certificate", CERTIFICATE_NAMES)
    release.claims["backup"] = new_volume(0, 65532)
    url = "file:///backup/klamm"
    values = {
        "replicas": 1,
        "security": {"enabled": True, "tlsSecret": "certificate"},
        "config": {"remote.log.storage.url": url, "remote.copy.interval.ms": 200},
        "volumes": [{"name": "backup", "persistentVolumeClaim": {"claimName": "backup"}}],
        "volumeMounts": [{"name": "backup", "mountPath": "/backup"}],
    }
    install(release, values)
    for topic in ("orders", "unwanted"):
        release.pods[0].klamm(f"topic create {topic}")
        release.pods[0].klamm(f"produce {topic}", "before\n")

    def has_backup() -> bool:
        report = release.pods[0].json(f"backup restore --from-bucket {url} --dry-run")
        return sum(it["bytes"] > 0 for it in report["topics"]) == 2

    wait_until("the bucket has metadata", lambda: not failure(has_backup))
    wait_until("the records have a backup", has_backup)
    release.delete(0, kill=True)
    del release.volumes[0]

    install(release, values | {"restore": {"enabled": True, "options": ["--topics=orders"]}})
    assert release.pods[0].klamm("topic list").count("unwanted") == 0
    release.pods[0].klamm("produce orders", "after\n")
    # The second record is not in the bucket, so another restore would lose it.
    release.delete(0)
    release.start(0)
    release.wait_until_ready(0)

    release.apply(values | {"replicas": 3})
    release.start(1, 2)
    release.wait_until_ready(1, 2)
    release.delete(0)
    release.start(0)
    release.wait_until_ready(0)
    assert len(release.pods[2].json("cluster brokers")) == 3
    release.pods[0].klamm("backup take-over --yes")
    read = release.pods[2].klamm("consume orders --from-beginning --exit-at-end")
    assert read == "before\nafter\n", read


def pods_get_their_service_account(network: Network) -> None:
    release = Release(network)
    role = {"eks.amazonaws.com/role-arn": "arn:aws:iam::111122223333:role/klamm"}
    label = {"azure.workload.identity/use": "true"}
    for account, name in [({}, None), ({"name": "own"}, "own")]:
        release.apply({"serviceAccount": account})
        assert release.spec["template"]["spec"].get("serviceAccountName") == name
        assert not any(kind == "ServiceAccount" for kind, _ in release.objects)
    release.apply({"serviceAccount": {"create": True, "annotations": role}, "podLabels": label})
    assert release.spec["template"]["spec"]["serviceAccountName"] == NAME
    assert release.objects["ServiceAccount", NAME]["metadata"]["annotations"] == role
    assert release.labels(0).items() >= (release.spec["selector"]["matchLabels"] | label).items()
    # --reuse-values lacks the values that an earlier chart did not have.
    added = ["serviceAccount", "restore", "volumes", "volumeMounts", "podLabels"]
    release.helm(f"template {NAME}", dict.fromkeys(added))


def chart_rejects_dangerous_values(network: Network) -> None:
    release = Release(network)
    balancer = {"enabled": True, "allowOpen": True, "type": "LoadBalancer"}
    cases: list[tuple[dict[str, Any], str]] = [
        ({"external": {"enabled": True}}, "security.enabled"),
        ({"security": {"enabled": True}}, "security.tlsSecret"),
        ({"security": {"tlsSecret": "certificate"}}, "security.enabled"),
        ({"security": {"enable": True}}, "enable"),
        ({"external": balancer}, "external.host"),
        ({"config": {"listeners": "PLAINTEXT://:9092"}}, "the chart sets listeners"),
        ({"replicas": 0}, "replicas"),
        ({"restore": {"enabled": True}, "replicas": 1}, "remote.log.storage.url"),
        (
            {"restore": {"enabled": True}, "config": {"remote.log.storage.url": "s3://b"}},
            "replicas=1",
        ),
        ({"serviceAccount": {"annotations": {"a": "b"}}}, "serviceAccount.create"),
    ]
    for values, says in cases:
        assert says in failure(lambda: release.helm(f"template {NAME}", values)), values

    host = "$(POD_NAME).kafka.example.org"
    release.apply({"external": balancer | {"host": host, "annotations": {"name": host}}})
    service = release.objects["Service", f"{NAME}-2-external"]
    name, (port,) = service["metadata"]["annotations"]["name"], service["spec"]["ports"]
    assert name == f"{NAME}-2.kafka.example.org"
    assert f"//{name}:{port['port']}" in release.environment(2)["KLAMM_ADVERTISED_LISTENERS"]
    budget = release.objects["PodDisruptionBudget", NAME]["spec"]
    assert budget == {"maxUnavailable": 1, "selector": release.spec["selector"]}


def update_stops_no_second_pod(network: Network) -> None:
    release = Release(network)

    def refusal(states: str, values: dict[str, Any]) -> str:
        """Each pod is [r]eady, [d]own, [p]ending, [t]erminating or missing (-)."""
        release.other_pods = [pod_object(f"{NAME}-console-20", True), pod_object("other-0", False)]
        for index, state in enumerate(states):
            pod = pod_object(f"{NAME}-{index}", state in "rt")
            if state == "p":
                pod["status"] = {"phase": "Pending"}
            if state == "t":
                pod["metadata"]["deletionTimestamp"] = "2025-01-01T00:00:00Z"
            release.other_pods += [pod] if state != "-" else []
        return failure(lambda: release.helm(f"template {NAME} {WITH_LOOKUP}", values))

    for states, down in [("drr", 0), ("rdr", 1), ("r-r", 1), ("prr", 0), ("trd", 0)]:
        assert f"pod {NAME}-{down} is not ready" in refusal(states, {}), states
    assert f"would stop pod {NAME}-10" in refusal("rrrrrrrrrdr", {"replicas": 11})
    assert refusal("drrr", {"replicas": 3})
    # Kubernetes replaces the pods that are down first, and waits for them.
    for states in ("", "rrr", "rrd", "rdd", "ddd"):
        assert not refusal(states, {}), states
    assert not refusal("drr", {"updateStrategy": "OnDelete"})
    release.apply({"updateStrategy": "OnDelete"})
    assert release.spec["updateStrategy"]["type"] == "OnDelete"


ALL = [
    secured_cluster_survives_faults,
    open_cluster_survives_faults,
    cluster_grows_and_shrinks,
    secured_cluster_is_restored,
    pods_get_their_service_account,
    chart_rejects_dangerous_values,
    update_stops_no_second_pod,
]
