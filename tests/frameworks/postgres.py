"""Runs a PostgreSQL server with logical replication in a temporary directory."""

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from patience import eventually
from program import STOP_SECONDS, WORK, end_with_parent

USER = "postgres"
# PostgreSQL refuses to run as root.
OWNER = {"user": USER, "group": USER, "extra_groups": []} if os.geteuid() == 0 else {}


def _programs() -> Path:
    """The folder of the server's programs. Debian does not put them on the PATH."""
    found = shutil.which("initdb") or max(
        Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None
    )
    if not found:
        raise RuntimeError(
            "PostgreSQL is not installed: install Debian's package postgresql, or put initdb on the PATH"
        )
    return Path(found).resolve().parent


class Database:
    def __init__(self, port: int) -> None:
        self.programs, self.port, self.password = _programs(), port, secrets.token_hex(16)
        self.address = ["-h", "127.0.0.1", "-p", str(port), "-U", USER]

    def sql(self, statements: str) -> list[list[str]]:
        """Runs each statement in its own transaction, and returns the rows."""
        done = subprocess.run(
            [self.programs / "psql", *self.address, "-XqAt", "-v", "ON_ERROR_STOP=1"],
            input=statements,
            capture_output=True,
            text=True,
            env={"PGPASSWORD": self.password},
        )
        assert done.returncode == 0, f"psql exited with status {done.returncode}: {done.stderr}"
        return [line.split("|") for line in done.stdout.splitlines()]


@contextmanager
def running(port: int) -> Iterator[Database]:
    database, path = Database(port), WORK / "postgres.log"
    # Not in WORK, which the user postgres cannot enter.
    with tempfile.TemporaryDirectory(prefix="klamm-postgres-") as home, path.open("ab") as log:
        if OWNER:
            shutil.chown(home, USER, USER)
        Path(home, "password").write_text(database.password)
        how = {"cwd": home, "stdout": log, "stderr": log, "stdin": subprocess.DEVNULL, **OWNER}
        create = [database.programs / "initdb", "-D", "data", "-U", USER, "--pwfile=password"]
        create += ["--auth=scram-sha-256", "--no-sync", "--no-locale", "--encoding=UTF8"]
        assert subprocess.run(create, **how).returncode == 0, f"initdb failed, see {path}"
        serve = [database.programs / "postgres", "-D", "data", "-h", "127.0.0.1", "-p", str(port)]
        serve += ["--unix_socket_directories=", "--wal_level=logical", "--fsync=off"]
        server = subprocess.Popen(serve, preexec_fn=end_with_parent, **how)

        def is_ready() -> bool:
            assert server.poll() is None, f"PostgreSQL exited, see {path}"
            ask = [database.programs / "pg_isready", "-q", *database.address]
            return subprocess.run(ask).returncode == 0

        try:
            eventually("PostgreSQL accepts connections", is_ready)
            yield database
        finally:
            server.send_signal(signal.SIGQUIT)  # other signals wait for the replication client
            server.wait(STOP_SECONDS)
