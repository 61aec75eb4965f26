"""Runs one suite: a process that prints a line when a test ("promise") starts and when it ends.

    ::start<TAB>client<TAB>promise
    ::pass<TAB>client<TAB>promise
    ::fail<TAB>client<TAB>promise<TAB>what went wrong
    ::skip<TAB>client<TAB>promise<TAB>why

All other output goes to the suite's log. A timeout or a crash fails only the current test. The
suite is then restarted, with the finished tests listed in DONE.
"""

import os
import queue
import signal
import subprocess
import threading
import time
from pathlib import Path

from report import Report, Result

PROMISE_SECONDS = 240
# Tests during which a cluster node is killed, and the delay in seconds. The node is restarted after
# the test.
DISTURBED = {
    "roundtrip-zstd": 0.1,
    "group-rebalance": 1.0,
    "group-cooperative": 2.0,
    "group-848-rebalance": 1.0,
    "transaction-commit": 0.3,
    "transaction-abort": 0.1,
}
# Exceptions for clients that fail while a node is down. kafkajs and sarama report a lost connection
# instead of reconnecting. A commit of kafka-python hangs after a lost connection. The producer of
# @platformatic/kafka keeps calling the old leader.
SPARED = {
    "kafkajs": ("roundtrip-zstd",),
    "sarama": ("roundtrip-zstd", "transaction-commit", "transaction-abort"),
    "kafka-python": ("transaction-commit", "transaction-abort"),
    "platformatic": tuple(DISTURBED),
}


class Suite:
    def __init__(
        self,
        name: str,
        command: list,
        environment: dict,
        log: Path,
        broker,
        report: Report,
        seconds: int = PROMISE_SECONDS,
    ):
        self.name, self.command, self.environment = name, command, environment
        self.log, self.broker, self.report, self.seconds = log, broker, report, seconds
        self.done = []
        self.disturbance = None
        self.began = time.monotonic()

    def run(self) -> None:
        while not self._run_once():
            pass

    def _run_once(self) -> bool:
        """Runs the suite's process once. Returns False if it must be restarted."""
        decided = len(self.done)
        environment = {**os.environ, **self.environment, "DONE": ",".join(self.done)}
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                self.command,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=log,
                stdin=subprocess.DEVNULL,
                start_new_session=True,
            )
            try:
                current, why = self._follow(process, log)
            finally:
                _end(process)
        if current:
            self._decide("fail", *current, why)
            # A restart does not help if the suite hung between tests.
            return current == (self.name, "suite")
        if process.returncode != 0 and len(self.done) == decided:
            self.report.add(
                Result(
                    self.name,
                    "suite",
                    "fail",
                    0.0,
                    f"exited with status {process.returncode}, see {self.log}",
                )
            )
            return True
        if process.returncode == 0 and not self.done and not self.environment.get("MATCH"):
            self.report.add(
                Result(
                    self.name,
                    "suite",
                    "fail",
                    0.0,
                    f"exited without running a test, see {self.log}",
                )
            )
        return process.returncode == 0

    def _follow(self, process, log):
        """Reads until the suite exits or hangs. Returns the unfinished test and the reason."""
        lines = queue.Queue()
        threading.Thread(target=_pump, args=(process.stdout, lines), daemon=True).start()
        current = None
        while True:
            try:
                line = lines.get(timeout=self.seconds)
            except queue.Empty:
                process.send_signal(signal.SIGQUIT)  # makes the suite dump its stacks
                _drain(lines, log)
                return current or (self.name, "suite"), f"timed out after {self.seconds} s"
            if line is None:
                return current, f"the suite died with status {process.wait()}, see {self.log}"
            log.write(line.encode())
            if not line.startswith("::"):
                continue
            log.flush()
            verdict, client, promise, *note = line[2:].rstrip("\n").split("\t")
            if verdict == "start":
                current, self.began = (client, promise), time.monotonic()
                if promise in DISTURBED and promise not in SPARED.get(client, ()):
                    self.disturbance = threading.Timer(DISTURBED[promise], self.broker.kill_another)
                    self.disturbance.start()
            else:
                self._decide(verdict, client, promise, " ".join(note))
                current = None

    def _decide(self, verdict: str, client: str, promise: str, note: str) -> None:
        seconds = 0.0 if verdict == "skip" else time.monotonic() - self.began
        if self.disturbance:
            self.disturbance.cancel()
            self.disturbance = None
        if died := self.broker.died():
            verdict, note = "fail", died + note
        self.done.append(f"{client}/{promise}")
        self.report.add(Result(client, promise, verdict, seconds, note))
        self.broker.start()


def _pump(stream, lines: queue.Queue) -> None:
    for line in stream:
        lines.put(line.decode(errors="replace"))
    lines.put(None)


def _drain(lines: queue.Queue, log) -> None:
    """Copies the remaining output to the log, until none arrives for two seconds."""
    try:
        while (line := lines.get(timeout=2)) is not None:
            log.write(line.encode())
    except queue.Empty:
        pass


def _end(process) -> None:
    """Waits for the suite to exit. After five seconds, kills its whole process group."""
    try:
        process.wait(5)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
