"""Files for an archive or a layer. The same files give the same bytes on every machine."""

import io
import tarfile
from pathlib import Path, PurePosixPath


class Tree:
    def __init__(self, time: int) -> None:
        self.time = time
        self.entries: dict[PurePosixPath, tuple[tarfile.TarInfo, bytes]] = {}

    def directory(self, path: str, mode: int = 0o755, owner: tuple[int, int] = (0, 0)) -> None:
        entry = self.add(path, tarfile.DIRTYPE, mode)
        entry.uid, entry.gid = owner

    def file(self, path: str, content: bytes | str, mode: int = 0o644) -> None:
        data = content.encode() if isinstance(content, str) else content
        self.add(path, tarfile.REGTYPE, mode, data)

    def program(self, path: str, source: Path, owner: tuple[int, int] = (0, 0)) -> None:
        entry = self.add(path, tarfile.REGTYPE, 0o755, source.read_bytes())
        entry.uid, entry.gid = owner

    def link(self, path: str, target: str) -> None:
        self.add(path, tarfile.SYMTYPE, 0o777).linkname = target

    def copy(self, path: str, folder: Path) -> None:
        for source in folder.rglob("*"):
            inside = f"{path}/{source.relative_to(folder)}"
            if source.is_symlink():
                self.link(inside, str(source.readlink()))
            elif source.is_file():
                self.file(inside, source.read_bytes())

    def add(self, path: str, kind: bytes, mode: int, data: bytes = b"") -> tarfile.TarInfo:
        name = PurePosixPath(path.lstrip("/"))
        if name.parent.name and name.parent not in self.entries:
            self.directory(str(name.parent))
        entry = tarfile.TarInfo(str(name))
        entry.type, entry.mode, entry.size, entry.mtime = kind, mode, len(data), self.time
        self.entries[name] = (entry, data)
        return entry

    def tar(self) -> bytes:
        written = io.BytesIO()
        with tarfile.open(fileobj=written, mode="w") as archive:
            for name in sorted(self.entries):
                entry, data = self.entries[name]
                archive.addfile(entry, io.BytesIO(data))
        return written.getvalue()
