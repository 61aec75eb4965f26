"""Keeps writing to the source while brokers are killed, and knows what consumers must find."""

import random
import threading
from collections.abc import Callable

from confluent_kafka import KafkaException, Producer
from patience import PATIENCE, eventually

from .commands import SOURCE

KEYS = 60
RECORDS_PER_ROUND = 20
PAUSE_SECONDS = 0.05


class Writer:
    """Each round is a transaction in the topic `table`, and some numbered records in the topic `plain`.

    Every third transaction is aborted.
    """

    def __init__(self, table: str, plain: str) -> None:
        self.table, self.plain = table, plain
        self.last_values: dict[str, str | None] = {}
        self.rounds = self.committed_records = self.plain_records = 0
        self.chance = random.Random(table)
        self.failures: list[object] = []
        self.is_stopped = threading.Event()
        common = {"bootstrap.servers": SOURCE, "reconnect.backoff.max.ms": 500}
        # A transaction must outlast a restart of the source.
        transactional = {"transactional.id": table, "transaction.timeout.ms": 600_000}
        self.transactions = Producer(common | transactional)
        self.numbers = Producer(common | {"enable.idempotence": True, "compression.type": "zstd"})
        _retried(self.transactions.init_transactions)
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Writer:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_stopped.set()

    def stop(self) -> None:
        """Completes the current round, and waits for all acknowledgements."""
        self.is_stopped.set()
        self.thread.join()
        assert self.numbers.flush(PATIENCE) == 0, "records were not acknowledged"
        self._check()

    def writes(self, rounds: int) -> None:
        """Waits for this many further rounds."""
        enough = self.rounds + rounds
        eventually(f"{rounds} transactions", lambda: self._check() or self.rounds >= enough)

    def _check(self) -> None:
        assert not self.failures, f"the writer failed: {self.failures[:3]}"

    def _run(self) -> None:
        try:
            while not self.is_stopped.wait(PAUSE_SECONDS):
                self._write_numbers()
                self._write_transaction()
                self.rounds += 1
        except Exception as error:  # the test's thread reports it
            self.failures.append(error)

    def _write_numbers(self) -> None:
        for number in range(self.plain_records, self.plain_records + RECORDS_PER_ROUND):
            self.numbers.produce(
                self.plain,
                key=f"k{number}",
                value=str(number),
                headers=[("round", str(self.rounds))],
                on_delivery=lambda error, _: error and self.failures.append(error),
            )
        self.plain_records += RECORDS_PER_ROUND
        self.numbers.poll(0)

    def _write_transaction(self) -> None:
        values = {
            f"k{key}": None if self.chance.random() < 0.1 else f"round {self.rounds}"
            for key in self.chance.sample(range(KEYS), RECORDS_PER_ROUND)
        }
        self.transactions.begin_transaction()
        try:
            for key, value in values.items():
                self.transactions.produce(self.table, key=key, value=value)
            # An abort drops the records that were not sent yet.
            self.transactions.flush()
            if self.rounds % 3 != 1:
                _retried(self.transactions.commit_transaction)
                self.last_values |= values
                self.committed_records += len(values)
                return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        _retried(self.transactions.abort_transaction)


def _retried(step: Callable[[], None]) -> None:
    while True:
        try:
            return step()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
