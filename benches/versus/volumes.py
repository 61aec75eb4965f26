"""File systems on loop devices, and the limits of a container. Needs root."""

import fcntl
import os
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from .measure import output

MIB = 1 << 20
# The default volume of a large cloud.
BYTES_PER_SECOND, IOPS = 125 * MIB, 3000
MKFS = {
    "ext4": ["mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0"],
    "xfs": ["mkfs.xfs", "-q"],
}
# Both file systems stop at once, without writing data or their journal.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2
GROUPS = Path("/sys/fs/cgroup")


class Counts(NamedTuple):
    reads: int
    read_mib: float
    writes: int

    def since(self, then: Counts) -> Counts:
        return Counts(
            self.reads - then.reads, self.read_mib - then.read_mib, self.writes - then.writes
        )


class Volume:
    def __init__(self, loop: str, path: Path) -> None:
        self.loop, self.path = loop, path
        number = os.stat(loop).st_rdev
        self.device = f"{os.major(number)}:{os.minor(number)}"

    def mount(self) -> None:
        output(["mount", "-o", "noatime", self.loop, str(self.path)])

    def mount_again(self) -> None:
        """Empties its page cache."""
        output(["umount", str(self.path)])
        self.mount()

    def lose_power(self) -> None:
        """Everything that has not reached the device is lost. Call `mount_again` afterwards."""
        descriptor = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
        os.close(descriptor)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        output(["fsfreeze", "--freeze", str(self.path)])
        try:
            yield
        finally:
            output(["fsfreeze", "--unfreeze", str(self.path)])

    def counts(self) -> Counts:
        fields = Path(f"/sys/dev/block/{self.device}/stat").read_text().split()
        return Counts(int(fields[0]), int(fields[2]) * 512 / MIB, int(fields[4]))


@contextmanager
def volume(kind: str = "ext4", mib: int = 8192) -> Iterator[Volume]:
    """Its image is in memory, so that only `container` makes it slow."""
    with (
        tempfile.NamedTemporaryFile(dir="/dev/shm") as image,
        tempfile.TemporaryDirectory() as path,
    ):
        image.truncate(mib * MIB)
        output([*MKFS[kind], image.name])
        new = Volume(output(["losetup", "--find", "--show", image.name]).strip(), Path(path))
        try:
            new.mount()
            yield new
        finally:
            if os.path.ismount(path):
                output(["umount", "--lazy", path])
            output(["losetup", "--detach", new.loop])


@contextmanager
def container(slow: Volume, memory_mib: int | None = None) -> Iterator[list[Path]]:
    """Control groups of version 1 or 2 that limit the volume, and the memory."""
    own = dict(
        line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines()
    )
    rates = {"bps": BYTES_PER_SECOND, "iops": IOPS}
    ways = [(way, unit, rate) for way in ("read", "write") for unit, rate in rates.items()]
    if "memory" in own:
        disk = {
            f"blkio.throttle.{way}_{unit}_device": f"{slow.device} {rate}"
            for way, unit, rate in ways
        }
        memory = {"memory.limit_in_bytes": f"{memory_mib}M"} if memory_mib else {}
        limits = {GROUPS / f"blkio{own['blkio']}": disk, GROUPS / f"memory{own['memory']}": memory}
    else:
        line = " ".join(f"{way[0]}{unit}={rate}" for way, unit, rate in ways)
        memory = {"memory.max": f"{memory_mib}M"} if memory_mib else {}
        limits = {GROUPS: {"io.max": f"{slow.device} {line}"} | memory}
    groups: list[Path] = []
    try:
        for parent, files in limits.items():
            groups.append(Path(tempfile.mkdtemp(prefix="klamm-", dir=parent)))
            for name, value in files.items():
                (groups[-1] / name).write_text(value)
        yield groups
    finally:
        for group in groups:
            group.rmdir()
