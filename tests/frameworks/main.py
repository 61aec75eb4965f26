"""Runs the suite named by the first argument. Kills each test's processes when the test ends."""

import faulthandler
import importlib
import os
import signal
import sys
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "clients" / "python"))

from program import Program  # noqa: E402
from suite import Suite  # noqa: E402


def kept(check) -> None:
    try:
        check()
    finally:
        Program.kill_all()


def main() -> None:
    faulthandler.register(signal.SIGQUIT)  # dump the stacks of a hanging test
    module = importlib.import_module(sys.argv[1])
    suite = Suite(sys.argv[1])
    for name, check in module.PROMISES.items():
        suite.promise(name, partial(kept, check), needs=module.NEEDS.get(name))
    sys.stdout.flush()
    os._exit(0)  # do not wait for hanging client threads


main()
