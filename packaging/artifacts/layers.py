"""The files of the images. They match the Dockerfiles, whose base images would need a registry."""

from pathlib import Path

from . import notices
from .dockerfile import IMAGE, VOLUME_MODE
from .project import PACKAGING, ROOT, Architecture, output
from .tree import Tree

DOC = "/usr/share/doc"
# What Testcontainers' scripts and checks call, and what helps in `docker exec`.
SHELL_COMMANDS = "awk cat cp cut env grep head hostname ls mkdir nc ps rm sed sh sleep tail test true wc wget".split()


def unpack(package: str, work: Path) -> tuple[Path, str]:
    """Downloads a package of Debian. Returns its files and its version."""
    folder = work / package.replace(":", "-")
    if not folder.exists():
        folder.mkdir()
        output("apt-get", "download", package, cwd=folder)
    (archive,) = folder.glob("*.deb")
    output("dpkg-deb", "--extract", archive, folder / "files")
    return folder / "files", output("dpkg-deb", "--field", archive, "Version").strip()


def system(work: Path, time: int) -> Tree:
    """Users, certificate authorities and time zones."""
    tree = Tree(time)
    user, group = IMAGE.user
    accounts = (
        f"root:x:0:0::/root:/sbin/nologin\nnonroot:x:{user}:{group}::/home/nonroot:/sbin/nologin\n"
    )
    tree.file("/etc/passwd", accounts)
    tree.file("/etc/group", f"root:x:0:\nnonroot:x:{group}:\n")
    tree.directory("/root", 0o700)
    tree.directory("/home/nonroot", 0o700, IMAGE.user)
    tree.directory("/tmp", 0o1777)
    tree.directory(IMAGE.volume, VOLUME_MODE, IMAGE.user)
    # Not this machine's bundle, which may trust a company's own authorities.
    authorities, _ = unpack("ca-certificates", work)
    certificates = sorted(authorities.glob("usr/share/ca-certificates/mozilla/*.crt"))
    bundle = "".join(it.read_text().strip() + "\n" for it in certificates)
    assert bundle, "ca-certificates has no certificates"
    tree.file("/etc/ssl/certs/ca-certificates.crt", bundle)
    zones, _ = unpack("tzdata", work)
    tree.copy("/usr/share/zoneinfo", zones / "usr/share/zoneinfo")
    for name, files in (("ca-certificates", authorities), ("tzdata", zones)):
        path = f"{DOC}/{name}/copyright"
        tree.file(path, (files / path[1:]).read_bytes())
    return tree


def klamm(binary: Path, licences: str, time: int) -> Tree:
    tree = Tree(time)
    tree.program("/usr/bin/klamm", binary)
    tree.file(f"{DOC}/klamm/LICENSE", (ROOT / "LICENSE").read_bytes())
    tree.file(f"{DOC}/klamm/NOTICES", licences)
    return tree


def shell(architecture: Architecture, work: Path, time: int) -> Tree:
    """What Testcontainers' modules need in addition."""
    tree = Tree(time)
    files, version = unpack(f"busybox-static:{architecture.name}", work)
    tree.program("/bin/busybox", next(files.glob("**/bin/busybox")))
    for command in SHELL_COMMANDS:
        tree.link(f"/bin/{command}", "busybox")
    scripts = PACKAGING / "docker/testcontainers"
    tree.program("/bin/bash", scripts / "bash")
    for script in (scripts / "commands").iterdir():
        tree.program(f"/usr/local/bin/{script.name}", script)
    tree.program("/etc/kafka/docker/run", scripts / "confluent/run")
    tree.directory("/etc/confluent/docker", owner=IMAGE.user)
    for script in (scripts / "confluent").iterdir():
        tree.program(f"/etc/confluent/docker/{script.name}", script, IMAGE.user)
    copyright = files / f"{DOC[1:]}/busybox-static/copyright"
    name = f"busybox-static {version}"
    busybox = notices.of_debian_package(name, "BusyBox", "GPL-2.0", copyright, "GPL-2")
    tree.file(f"{DOC}/busybox/NOTICES", notices.render("The shell of this image:", [busybox]))
    return tree
