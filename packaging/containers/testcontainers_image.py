"""A container of the image for Testcontainers, with the operations that the modules use."""

import os
import re
import signal
from dataclasses import replace
from pathlib import Path

from artifacts import layers, oci
from artifacts.dockerfile import TESTCONTAINERS_IMAGE as IMAGE
from artifacts.project import NATIVE

from .sandbox import PATIENCE, WORK, Container, Network, new_volume, run, wait_until
from .testcontainers_modules import DOWNLOADS, Module

LAYER = DOWNLOADS / "shell.tar"


def build_layer() -> None:
    LAYER.write_bytes(layers.shell(NATIVE, DOWNLOADS, 0).tar())


class ModuleContainer(Container):
    """Has its own host name, and its command is process 1, which has no default signal actions."""

    def __init__(self, network: Network, name: str, module: Module) -> None:
        self.port = network.publish("127.0.0.1", 0, lambda: (self.ip, self.request.port))
        self.request = module(name, self.port)
        env = {"PATH": oci.PATH} | self.request.env
        super().__init__(network, name, env, {IMAGE.volume: new_volume(*IMAGE.user)})
        run("tar", "-xf", LAYER, "-C", self.root)
        run("mkdir", "-m", "1777", self.root / "tmp")
        network.resolve({name: [self.ip]})

    def main_command(self, words: list[str]) -> list[str]:
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', self.name]
        # Further options for the `unshare` that enters the root directory.
        options = ["--pid", "--fork", "--mount-proc", f"--wd={IMAGE.working_dir}"]
        return named + self.command(options + words)

    def start_command(self) -> None:
        entrypoint = self.request.entrypoint or IMAGE.entrypoint
        self.start(self.request.command, replace(IMAGE, entrypoint=entrypoint))

    def copy_script(self) -> None:
        script, target = WORK / "script", self.root / self.request.script_path[1:]
        script.write_text(self.request.script)
        script.chmod(self.request.script_mode & 0o777)
        target.parent.mkdir(parents=True, exist_ok=True)
        script.rename(target)

    def wait_for_log(self, pattern: str) -> None:
        def has_logged() -> bool:
            self.assert_running()
            return bool(re.search(pattern, self.log()))

        wait_until(f"the log of {self.name} matches {pattern}", has_logged)

    def exit_status(self) -> int:
        assert self.process
        return self.process.wait(PATIENCE)

    def stop(self) -> int:
        """Signals only process 1, as `docker stop` does. Returns the exit status."""
        assert self.process
        first = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text()
        os.kill(int(first), signal.Signals[IMAGE.stop_signal])
        return self.exit_status()
