"""Writes an image as an OCI archive, which `docker load`, Podman, skopeo and containerd read."""

import gzip
import hashlib
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from .dockerfile import Image
from .project import VERSION, Architecture
from .tree import Tree

MEDIA = "application/vnd.oci.image"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
NANOSECONDS = {"s": 10**9, "m": 60 * 10**9}


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


@dataclass(frozen=True)
class Layer:
    # The digest of the uncompressed files.
    id: str
    compressed: bytes

    @staticmethod
    def of(tree: Tree) -> "Layer":
        files = tree.tar()
        return Layer(digest(files), gzip.compress(files, mtime=0))


def settings(image: Image, commit: str) -> dict[str, Any]:
    health = {
        name.title().replace("-", ""): int(value[:-1]) * NANOSECONDS[value[-1]]
        for name, value in image.health_options.items()
    }
    labels = {"version": VERSION, "revision": commit, "licenses": "Apache-2.0"}
    return {
        "User": ":".join(map(str, image.user)),
        "Env": [f"{name}={value}" for name, value in ({"PATH": PATH} | image.env).items()],
        "Entrypoint": image.entrypoint,
        "Cmd": image.command,
        "WorkingDir": image.working_dir,
        "Volumes": {image.volume: {}},
        "ExposedPorts": {f"{port}/tcp": {} for port in image.ports},
        "StopSignal": image.stop_signal,
        "Healthcheck": {"Test": ["CMD", *image.health_check]} | health,
        "Labels": {f"org.opencontainers.image.{key}": value for key, value in labels.items()},
    }


def archive(
    name: str, architecture: Architecture, config: dict[str, Any], layers: list[Layer], time: int
) -> bytes:
    """The image, with the tags VERSION and `latest`."""
    tree = Tree(time)

    def path(descriptor: dict[str, Any]) -> str:
        return "blobs/" + descriptor["digest"].replace(":", "/")

    def store(kind: str, data: bytes) -> dict[str, Any]:
        descriptor = {"mediaType": f"{MEDIA}.{kind}", "digest": digest(data), "size": len(data)}
        tree.file(path(descriptor), data)
        return descriptor

    platform = {"architecture": architecture.name, "os": "linux"}
    description = platform | {
        "created": datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [layer.id for layer in layers]},
    }
    stored_config = store("config.v1+json", json.dumps(description).encode())
    stored_layers = [store("layer.v1.tar+gzip", layer.compressed) for layer in layers]
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{MEDIA}.manifest.v1+json",
        "config": stored_config,
        "layers": stored_layers,
    }
    stored = store("manifest.v1+json", json.dumps(manifest).encode()) | {"platform": platform}
    tags = [VERSION, "latest"]
    # containerd needs the full name, to which Docker and Kubernetes expand a short one.
    names = [
        {
            "org.opencontainers.image.ref.name": tag,
            "io.containerd.image.name": f"docker.io/library/{name}:{tag}",
        }
        for tag in tags
    ]
    manifests = [stored | {"annotations": annotations} for annotations in names]
    tree.file("oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    tree.file("index.json", json.dumps({"schemaVersion": 2, "manifests": manifests}))
    # Docker without containerd's image store reads only this file.
    for_docker = {
        "Config": path(stored_config),
        "RepoTags": [f"{name}:{tag}" for tag in tags],
        "Layers": [path(layer) for layer in stored_layers],
    }
    tree.file("manifest.json", json.dumps([for_docker]))
    return tree.tar()
