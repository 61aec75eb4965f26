"""The broker of the suite `backup`: a node whose bucket is on SeaweedFS."""

import json
import shutil
import subprocess
from pathlib import Path

from broker import Klamm
from fetch import CACHE, TRIES

URL = "s3://bucket/klamm"
KEY, SECRET = "test", "not-a-secret"
PORTS = (
    "s3.port s3.port.grpc master.port master.port.grpc volume.port volume.port.grpc "
    "filer.port filer.port.grpc"
).split()
OPTIONS = (
    "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none "
    "-s3 -s3.config=s3.json -s3.port.iceberg=0 -filer.localSocket=f.sock -s3.localSocket=s.sock "
    "-master.volumeSizeLimitMB=256 -volume.max=64 -volume.preStopSeconds=0"
).split()


def seaweedfs() -> Path:
    """Debian has no server for S3, so this one comes from conda-forge."""
    program = CACHE / "seaweedfs" / "bin" / "weed"
    create = ["micromamba", "create", "-qyp", CACHE / "seaweedfs", "-c", "conda-forge"]
    for _ in range(TRIES):
        if program.exists() or not subprocess.run([*create, "seaweedfs=4"]).returncode:
            return program
    raise RuntimeError("cannot install SeaweedFS from conda-forge")


class BackedUp(Klamm):
    """`kill9` also destroys the node's disk. `start` then restores it as the manual says."""

    def __init__(self, home: Path, port: int, binary: Path, store_port: int) -> None:
        super().__init__(home, port, binary)
        self.store, self.store_port = None, store_port
        self.access = {
            "rsm.config.endpoint": f"http://127.0.0.1:{store_port}",
            "rsm.config.region": "us-east-1",
            "rsm.config.access.key.id": KEY,
            "rsm.config.secret.access.key": SECRET,
        }
        self.settings |= {"remote.log.storage.url": URL, "remote.copy.interval.ms": 1000}
        self.settings |= self.access

    def start(self) -> None:
        if not self.store:
            self._start_store()
        is_lost = not self.data.exists()
        if is_lost:
            access = [f"--set={key}={value}" for key, value in self.access.items()]
            self._run("backup", "restore", "--from-bucket", URL, "--data", self.data, *access)
        super().start()
        if is_lost:
            self._run("backup", "take-over", "--yes", "--bootstrap-server", self.bootstrap)

    def control(self, verb: str) -> None:
        super().control(verb)
        if verb == "kill9":
            shutil.rmtree(self.data)

    def kill(self) -> None:
        super().kill()
        if self.store:
            self.store.kill()
            self.store.wait()

    def _run(self, *words) -> None:
        with self.log.open("ab") as log:
            if subprocess.run([self.binary, *words], stdout=log, stderr=log).returncode:
                raise RuntimeError(f"klamm {words[0]} {words[1]} failed, see {self.log}")

    def _start_store(self) -> None:
        (home := self.home / "store").mkdir()
        credentials = [{"accessKey": KEY, "secretKey": SECRET}]
        user = {"name": KEY, "credentials": credentials, "actions": ["Admin"]}
        (home / "s3.json").write_text(json.dumps({"identities": [user]}))
        ports = [f"-{name}={port}" for port, name in enumerate(PORTS, self.store_port)]
        with (home / "store.log").open("ab") as log:
            command = [seaweedfs(), *OPTIONS, *ports]
            self.store = subprocess.Popen(command, cwd=home, stdout=log, stderr=log)
        create = "curl -fs --noproxy * --retry 60 --retry-delay 1 --retry-all-errors -X PUT".split()
        create += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}"]
        create += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        if subprocess.run([*create, f"http://127.0.0.1:{self.store_port}/bucket"]).returncode:
            raise RuntimeError(f"SeaweedFS did not start, see {home / 'store.log'}")
