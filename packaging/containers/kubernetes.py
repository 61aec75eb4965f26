"""Does what Kubernetes would do with the rendered chart, as far as klamm can notice it."""

import base64
import http.client
import json
import os
import re
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml

from .sandbox import (
    HOST_IP,
    PACKAGING,
    PATIENCE,
    WORK,
    Container,
    Network,
    new_volume,
    run,
    wait_until,
)

CHART = PACKAGING / "helm/klamm"
NAME, NAMESPACE = "klamm", "shop"
WITH_LOOKUP = "--dry-run=server --disable-openapi-validation --take-ownership"

# The variables of services called klamm and kafka. A user may turn service links on.
SERVICE_LINKS = {
    f"{service}_{name}": value
    for service in ("KLAMM", "KAFKA")
    for name, value in {
        "PORT": "tcp://10.26.0.250:9092",
        "PORT_9092_TCP_PORT": "9092",
        "SERVICE_HOST": "10.26.0.250",
        "SERVICE_PORT_KAFKA": "9092",
    }.items()
}

Objects = dict[tuple[str, str], Any]


def discovery() -> dict[str, Any]:
    """The answers from which helm learns the kinds of objects, by path."""
    kinds = {
        "v1": ["ConfigMap", "Pod", "Secret", "Service", "ServiceAccount"],
        "apps/v1": ["StatefulSet"],
        "policy/v1": ["PodDisruptionBudget"],
    }
    answers: dict[str, Any] = {
        "/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": []},
    }
    for version, names in kinds.items():
        resources = [{"name": f"{it.lower()}s", "kind": it, "namespaced": True} for it in names]
        path = "/api/v1" if version == "v1" else f"/apis/{version}"
        answers[path] = {"groupVersion": version, "resources": resources}
        if version != "v1":
            versions = [{"groupVersion": version, "version": "v1"}]
            answers["/apis"]["groups"].append({"name": version.split("/")[0], "versions": versions})
    return answers


def pod_object(name: str, is_ready: bool) -> dict[str, Any]:
    conditions = [{"type": "Initialized", "status": "True"}]
    conditions += [{"type": "Ready", "status": str(is_ready)}]
    return {"metadata": {"name": name}, "status": {"conditions": conditions}}


def serve_lookups(objects: Objects, pods: Callable[[], list[Any]]) -> Path:
    """Starts an API server with just enough for helm's `lookup`. Returns its kubeconfig."""
    fixed = discovery()

    class Api(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            path = self.path.split("?")[0]
            name = path.removeprefix(f"/api/v1/namespaces/{NAMESPACE}/secrets/")
            found = fixed.get(path) or objects.get(("Secret", name))
            if path == f"/api/v1/namespaces/{NAMESPACE}/pods":
                found = {"apiVersion": "v1", "kind": "PodList", "items": pods()}
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(found).encode() if found else b"")

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Api)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    config = {
        "clusters": [
            {"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}
        ],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "current-context": "c",
    }
    (WORK / "kubeconfig").write_text(json.dumps(config))
    return WORK / "kubeconfig"


class Release:
    """One installation of the chart."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.objects: Objects = {}
        self.pods: dict[int, Container] = {}
        self.volumes: dict[int, Path] = {}
        # The claims that the user has created.
        self.claims: dict[str, Path] = {}
        self.node_ports: set[int] = set()
        # Pods that the API server lists, and that have no process.
        self.other_pods: list[Any] = []
        self.kubeconfig = serve_lookups(self.objects, self.pod_objects)

    def pod_objects(self) -> list[Any]:
        running = [pod_object(pod.name, self.is_ready(index)) for index, pod in self.pods.items()]
        return running + self.other_pods

    def helm(self, arguments: str, values: dict[str, Any]) -> str:
        env = {"PATH": os.environ["PATH"], "HOME": str(WORK), "KUBECONFIG": str(self.kubeconfig)}
        (WORK / "values.json").write_text(json.dumps(values))
        common: list[str | Path] = [
            CHART,
            "--namespace",
            NAMESPACE,
            "--values",
            WORK / "values.json",
        ]
        return run("helm", *arguments.split(), *common, env=env)

    def apply(self, values: dict[str, Any]) -> None:
        """`helm upgrade --install`, without a change of the pods."""
        self.helm("lint --strict", values)
        rendered = self.helm(f"template {NAME} {WITH_LOOKUP}", values)
        for one in filter(None, yaml.safe_load_all(rendered)):
            key = (one["kind"], one["metadata"]["name"])
            before = self.objects.get(key, {})
            assert not before.get("immutable") or before == one, f"{key} is immutable"
            self.objects[key] = one
            if one["kind"] == "Service" and one["spec"].get("type") == "NodePort":
                self.open_node_port(one["spec"])

    @property
    def spec(self) -> Any:
        return self.objects["StatefulSet", NAME]["spec"]

    @property
    def container(self) -> Any:
        return self.spec["template"]["spec"]["containers"][0]

    def secret(self, name: str, key: str) -> str | None:
        value = self.objects["Secret", name]["data"].get(key)
        return value and base64.b64decode(value).decode()

    def port(self, name: str) -> int:
        return int(next(p["containerPort"] for p in self.container["ports"] if p["name"] == name))

    def labels(self, index: int) -> dict[str, str]:
        return self.spec["template"]["metadata"]["labels"] | {
            "apps.kubernetes.io/pod-index": str(index),
            "statefulset.kubernetes.io/pod-name": f"{NAME}-{index}",
            "topology.kubernetes.io/zone": f"zone-{index % 3}",
        }

    def selected(self, service: Any) -> list[int]:
        """The pods to which a service leads."""
        all = [i for i in self.pods if service["selector"].items() <= self.labels(i).items()]
        return [i for i in all if service.get("publishNotReadyAddresses") or self.is_ready(i)]

    def open_node_port(self, service: Any) -> None:
        (port,) = service["ports"]
        if port["nodePort"] not in self.node_ports:
            self.node_ports.add(port["nodePort"])
            self.network.publish(
                HOST_IP,
                port["nodePort"],
                lambda: (self.pods[self.selected(service)[0]].ip, self.port(port["targetPort"])),
            )

    def update_names(self) -> None:
        """Until this is called, the names of pods have their old addresses."""
        for (kind, name), one in self.objects.items():
            if kind == "Service":
                pods = [self.pods[index] for index in self.selected(one["spec"])]
                names = {f"{name}.{NAMESPACE}.svc": [pod.ip for pod in pods]}
                if name == self.spec["serviceName"] and one["spec"]["clusterIP"] == "None":
                    names |= {f"{pod.name}.{name}.{NAMESPACE}.svc": [pod.ip] for pod in pods}
                self.network.resolve(names)

    def environment(self, index: int) -> dict[str, str]:
        fields = {"metadata.name": f"{NAME}-{index}", "status.hostIP": HOST_IP}
        fields |= {f"metadata.labels['{k}']": v for k, v in self.labels(index).items()}
        env = dict(SERVICE_LINKS)
        for variable in self.container["env"]:
            match variable:
                case {"value": str(value)}:
                    env[variable["name"]] = expand(value, env)
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    env[variable["name"]] = fields.get(path, "")
                case {"valueFrom": {"secretKeyRef": source}}:
                    found = self.secret(source["name"], source["key"])
                    assert found or source.get("optional"), f"{source} does not exist"
                    env |= {variable["name"]: found} if found else {}
                case _:
                    raise AssertionError(f"Kubernetes would reject {variable}")
        return env

    def mounts(self, index: int) -> dict[str, Path]:
        """The files of a mounted secret must be in WORK/its name."""
        pod = self.spec["template"]["spec"]
        if index not in self.volumes:
            self.volumes[index] = new_volume(0, pod["securityContext"]["fsGroup"])
        (claim,) = self.spec["volumeClaimTemplates"]
        sources = {claim["metadata"]["name"]: self.volumes[index]}
        for volume in pod["volumes"] or []:
            if "persistentVolumeClaim" in volume:
                sources[volume["name"]] = self.claims[volume["persistentVolumeClaim"]["claimName"]]
                continue
            name = volume.get("secret", {}).get("secretName") or volume["configMap"]["name"]
            sources[volume["name"]] = WORK / name
            if "configMap" in volume:
                (WORK / name).mkdir(exist_ok=True)
                for key, value in self.objects["ConfigMap", name]["data"].items():
                    if not (WORK / name / key).exists():
                        (WORK / name / key).write_text(value)
        return {it["mountPath"]: sources[it["name"]] for it in self.container["volumeMounts"]}

    def start(self, *indexes: int) -> None:
        """Starts pods, and waits for their startup probes. Their names are not updated yet."""
        context = self.spec["template"]["spec"]["securityContext"]
        user = (context["runAsUser"], context["runAsGroup"])
        for index in indexes:
            env = self.environment(index)
            pod = Container(self.network, f"{NAME}-{index}", env, self.mounts(index), user)
            for first in self.spec["template"]["spec"].get("initContainers", []):
                for shared in ("image", "env", "volumeMounts"):
                    assert first[shared] == self.container[shared], f"{shared} would differ"
                process = pod.start([expand(word, env) for word in first["args"]])
                assert process.wait(PATIENCE) == 0, f"the container {first['name']} has failed"
            pod.start([expand(word, env) for word in self.container["args"]])
            self.pods[index] = pod
        for index in indexes:
            wait_until(f"pod {index} has started", lambda: self.probe(index, "startupProbe"))

    def delete(self, *indexes: int, kill: bool = False) -> None:
        for index in indexes:
            self.pods.pop(index).remove(kill)

    def probe(self, index: int, name: str) -> bool:
        self.pods[index].assert_running()
        target = self.container[name]["httpGet"]
        connection = http.client.HTTPConnection(self.pods[index].ip, self.port(target["port"]), 30)
        try:
            connection.request("GET", target["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def is_ready(self, index: int) -> bool:
        return self.probe(index, "readinessProbe")

    def wait_until_ready(self, *indexes: int) -> None:
        """Publishes the names of new pods, and waits for them. No liveness probe may fail."""

        def are_ready() -> bool:
            assert all(self.probe(index, "livenessProbe") for index in self.pods)
            return all(self.is_ready(index) for index in indexes)

        self.update_names()
        wait_until(f"the pods {indexes} are ready", are_ready)
        self.update_names()


def expand(text: str, env: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), text)
