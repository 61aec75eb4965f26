"""Runs the tests with the Python clients: librdkafka (confluent-kafka), kafka-python and aiokafka.

Each test is written once, against `adapters`. An adapter lists what its client does not support.
"""

import faulthandler
import os
import signal
import sys
from functools import partial

import admins
import durability
import errors
import groups
import logins
import modern_groups
import near
import offsets
import records
import schemas
import text
import transactions
from adapters import aio, confluent, kafkapython
from suite import Suite

PROMISES = {
    name: check
    for module in (records, durability, groups, offsets, admins, errors, text, transactions, logins)
    for name, check in module.PROMISES.items()
}
LIBRDKAFKA = modern_groups.PROMISES | schemas.PROMISES | near.PROMISES

NEEDS = transactions.NEEDS | logins.NEEDS | modern_groups.NEEDS | schemas.NEEDS | near.NEEDS


def main() -> None:
    faulthandler.register(signal.SIGQUIT)  # dump the stacks of a hanging test
    for adapter in (confluent.Client, kafkapython.Client, aio.Client):
        suite = Suite(adapter.name)
        client = adapter(os.environ["BOOTSTRAP"])
        own = LIBRDKAFKA if adapter is confluent.Client else {}
        for name, check in (PROMISES | own).items():
            if name in adapter.lacks:
                suite.skip(name, adapter.lacks[name])
            else:
                suite.promise(name, partial(check, client), needs=NEEDS.get(name))
        client.close()
    sys.stdout.flush()
    os._exit(0)  # do not wait for hanging client threads


main()
