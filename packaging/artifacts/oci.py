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
MANIFEST, INDEX = "manifest.v1+json", "index.v1+json"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
NANOSECONDS = {"s": 10**9, "m": 60 * 10**9}
# Testcontainers for Node and Python read the tag as a version of Confluent's image.
CONFLUENT_TAG = "8.0.0"
TAGS = {"klamm": [VERSION, "latest"], "klamm-testcontainers": [VERSION, "latest", CONFLUENT_TAG]}

# Refers to a file of the archive by its digest.
Descriptor = dict[str, Any]


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


@dataclass(frozen=True)
class Layer:
    # The digest of the uncompressed files.
    id: str
    compressed: bytes

    @staticmethod
    def of(tree: Tree) -> Layer:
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


def path(descriptor: Descriptor) -> str:
    return "blobs/" + descriptor["digest"].replace(":", "/")


def store(tree: Tree, kind: str, data: bytes) -> Descriptor:
    descriptor = {"mediaType": f"{MEDIA}.{kind}", "digest": digest(data), "size": len(data)}
    tree.file(path(descriptor), data)
    return descriptor


def document(kind: str, **fields: object) -> bytes:
    return json.dumps({"schemaVersion": 2, "mediaType": f"{MEDIA}.{kind}"} | fields).encode()


def tagged(descriptor: Descriptor, name: str, tag: str) -> Descriptor:
    annotations = {
        "org.opencontainers.image.ref.name": tag,
        # containerd needs the full name, to which Docker and Kubernetes expand a short one.
        "io.containerd.image.name": f"docker.io/library/{name}:{tag}",
    }
    return descriptor | {"annotations": annotations}


def archive(
    name: str, config: dict[str, Any], platforms: dict[Architecture, list[Layer]], time: int
) -> bytes:
    """The image's TAGS name an index of all platforms. VERSION-ARCH names a single platform."""
    tree = Tree(time)
    manifests, references, for_docker = [], [], []
    for architecture, layers in platforms.items():
        platform = {"architecture": architecture.name, "os": "linux"}
        description = platform | {
            "created": datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": [layer.id for layer in layers]},
        }
        stored_config = store(tree, "config.v1+json", json.dumps(description).encode())
        stored_layers = [store(tree, "layer.v1.tar+gzip", layer.compressed) for layer in layers]
        manifest = document(MANIFEST, config=stored_config, layers=stored_layers)
        stored = store(tree, MANIFEST, manifest) | {"platform": platform}
        own_tag = f"{VERSION}-{architecture.name}"
        manifests.append(stored)
        references.append(tagged(stored, name, own_tag))
        # Docker's classic store has no indexes, and would give a shared tag to the last platform.
        tags = [own_tag, *TAGS[name]] if len(platforms) == 1 else [own_tag]
        for_docker.append(
            {
                "Config": path(stored_config),
                "RepoTags": [f"{name}:{tag}" for tag in tags],
                "Layers": [path(layer) for layer in stored_layers],
            }
        )
    index = store(tree, INDEX, document(INDEX, manifests=manifests))
    references = [tagged(index, name, tag) for tag in TAGS[name]] + references
    tree.file("oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    tree.file("index.json", document(INDEX, manifests=references))
    # The classic store reads only this file.
    tree.file("manifest.json", json.dumps(for_docker))
    return tree.tar()
