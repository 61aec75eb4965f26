"""Kafka Streams continues from a restore, and loses and repeats nothing."""

import os
import subprocess
from functools import partial

import topics
from program import Program
from streams import EXACTLY, ORDERS, PROTOCOLS, Shop
from suite import QUICK, control

SLICES = 10


def streams(protocol: str) -> None:
    shop = Shop(f"shop-{protocol}", EXACTLY, protocol)
    shop.add_instance("before")
    shop.order(ORDERS // SLICES)
    shop.reaches(0.5)
    # Each restore point has all orders so far, and is taken while the application works on them.
    for n in range(2, SLICES):
        shop.order(ORDERS * n // SLICES)
        subprocess.run(
            [os.environ["KLAMM"], "backup", "now", "--bootstrap-server", topics.BOOTSTRAP],
            check=True,
        )
    shop.reaches(0.8)
    control("kill9")
    Program.kill_all()
    control("start")
    shop.use(topics.BOOTSTRAP)
    # Its state directory is empty, so it restores the stores from the restored changelogs.
    shop.add_instance("after")
    shop.order(ORDERS)
    shop.completes()
    shop.stop()
    shop.check()


PROMISES = {f"streams-{it}": partial(streams, it) for it in (PROTOCOLS[:1] if QUICK else PROTOCOLS)}
NEEDS = {}
