"""Kafka Streams: runs two instances of java/…/Orders.java and compares them with a recomputation.

Exactly once: each valid order is joined once, and each window's count goes 1, 2, 3, …, even when
instances or the broker are killed. At least once: no order is lost, and no window's sum is too low.
"""

import random
import re
import shutil
import time
from collections import Counter, defaultdict
from functools import partial
from itertools import product

import doctor
import topics
from confluent_kafka.admin import ResourceType
from patience import eventually
from program import FRAMEWORKS, KAFKA_TOOLS, NEWER_STREAMS, WORK, Program
from suite import QUICK, control, equal

ORDERS = 5_000 if QUICK else 50_000
PARTITIONS = 4
WINDOW = 60_000
REGIONS = ("north", "east", "south", "west", "centre")
EXACTLY = "exactly_once_v2"
GUARANTEES = {"at-least-once": "at_least_once", "exactly-once": EXACTLY}
PROTOCOLS = ("classic", "streams")
TOOL = "org.apache.kafka.tools.streams.StreamsGroupCommand"


class Shop:
    """One application: its orders and customers, its expected results and its instances."""

    def __init__(self, name: str, guarantee: str, protocol: str, jars: str = NEWER_STREAMS):
        self.name, self.guarantee, self.protocol, self.jars = name, guarantee, protocol, jars
        chance = random.Random(name)
        begin = int(time.time() * 1000) - 2 * 3_600_000
        self.rows = self._rows(chance, begin - 60_000)
        self.orders = [
            (
                f"o{n:06d}",
                f"c{chance.randrange(230):03d}",
                chance.randrange(1, 1000),
                begin + n * 50 + chance.randrange(2000),
            )
            for n in range(ORDERS)
        ]
        for stem, config in (
            ("customers", {"cleanup_policy": "compact"}),
            ("orders", {}),
            ("enriched", {}),
            ("sums", {}),
        ):
            topics.create(f"{name}.{stem}", PARTITIONS, **config)
        # Write the whole table before the first order, so that every join sees the final table.
        topics.write(f"{name}.customers", self.rows)
        self.written = 0
        self.use(topics.BOOTSTRAP)

    def use(self, bootstrap: str) -> None:
        """Continues in this cluster, and reads all results there. No instance may be running."""
        self.bootstrap, self.instances = bootstrap, []
        self.enriched = topics.Reader(f"{self.name}.enriched", bootstrap)
        self.sums = topics.Reader(f"{self.name}.sums", bootstrap)

    @staticmethod
    def _rows(chance: random.Random, when: int) -> list:
        """Rows for 220 customers: 100 move and 20 are deleted. Orders also name 10 unknown ones."""
        first = [(f"c{n:03d}", chance.choice(REGIONS), when) for n in range(220)]
        moved = [(f"c{n:03d}", chance.choice(REGIONS), when + 1) for n in range(0, 200, 2)]
        return first + moved + [(f"c{n:03d}", None, when + 2) for n in range(200, 220)]

    def add_instance(self, letter: str, is_static: bool = False) -> Program:
        words = (self.bootstrap, self.name, self.guarantee, self.state(letter), self.protocol)
        words += (letter,) if is_static else ()
        name = f"{self.name}-{letter}"
        self.instances.append(Program(name, "klamm.frameworks.Orders", *words, jars=self.jars))
        return self.instances[-1]

    def state(self, letter: str):
        return WORK / f"{self.name}-state-{letter}"

    def order(self, upto: int) -> None:
        """Writes the orders up to this number."""
        some = self.orders[self.written : upto]
        topics.write(
            f"{self.name}.orders",
            [(key, f"{customer},{amount}", when) for key, customer, amount, when in some],
            self.bootstrap,
        )
        self.written = upto

    def expected(self) -> tuple:
        """Recomputes the joined orders, and each window's count and sum, from the orders so far."""
        regions = {}
        for customer, region, _ in self.rows:
            regions[customer] = region
        joined, windows = {}, defaultdict(lambda: [0, 0])
        for key, customer, amount, when in self.orders[: self.written]:
            region = regions.get(customer)
            if amount % 10 and region:
                joined[key] = f"{customer},{region},{key},{amount}"
                window = windows[f"{region}@{when // WINDOW * WINDOW}"]
                window[0] += 1
                window[1] += amount
        return joined, {key: tuple(window) for key, window in windows.items()}

    def reaches(self, share: float) -> None:
        """Waits until this share of the orders written so far has been joined."""
        enough = len(self.expected()[0]) * share
        eventually(
            f"{share:.0%} joined", lambda: self._working() and len(self.enriched.read()) >= enough
        )

    def completes(self) -> None:
        joined, windows = self.expected()

        def complete() -> bool:
            self._working()
            last = self._last()
            return joined.keys() <= {record.key for record in self.enriched.read()} and all(
                last[key][0] >= count for key, (count, _) in windows.items()
            )

        eventually("every order joined and summed", complete)

    def _working(self) -> bool:
        Program.check_all()
        return True

    def _last(self) -> dict:
        last = defaultdict(lambda: (0, 0))
        last.update({record.key: _pair(record.value) for record in self.sums.read()})
        return last

    def stop(self) -> None:
        for instance in self.instances:
            instance.stop()

    def check(self) -> None:
        """Checks the final results. The instances must have stopped."""
        names = topics.names(self.bootstrap)
        inner = sorted(name for name in names if name.startswith(f"{self.name}-"))
        kinds = Counter(name.rsplit("-", 1)[1] for name in inner)
        equal({"changelog": 2, "repartition": 2}, dict(kinds), "internal topics")
        topics.settled(
            f"{self.name}.enriched", f"{self.name}.sums", *inner, bootstrap=self.bootstrap
        )
        joined, windows = self.expected()
        seen = Counter((record.key, record.value) for record in self.enriched.read())
        equal(set(), set(joined.items()) - set(seen), "orders lost")
        equal(set(), set(seen) - set(joined.items()), "orders joined that should not be")
        last = self._last()
        equal(set(windows), set(last), "windows")
        if self.guarantee != EXACTLY:
            low = {
                key: (last[key], window)
                for key, window in windows.items()
                if last[key][0] < window[0] or last[key][1] < window[1]
            }
            equal({}, low, "windows below their sum")
            return
        equal(
            {},
            {key: count for key, count in seen.items() if count > 1},
            "orders joined more than once",
        )
        counts = defaultdict(list)
        for record in self.sums.read():
            counts[record.key].append(_pair(record.value)[0])
        wrong = {
            key: got for key, got in counts.items() if got != list(range(1, windows[key][0] + 1))
        }
        equal({}, wrong, "windows whose count does not go up by one")
        equal(windows, last, "sums")


def _pair(text: str) -> tuple:
    count, sum_ = text.split(",")
    return int(count), int(sum_)


def app_killed(shop: Shop) -> None:
    shop.order(ORDERS // 2)
    shop.reaches(0.2)
    shop.instances[0].kill9()
    shop.order(ORDERS)
    shop.instances[0].start()
    shop.reaches(0.6)
    shop.instances[1].kill9()
    shop.instances[1].start()
    shop.completes()
    shop.stop()
    shop.check()


def broker_killed(shop: Shop) -> None:
    for share in (0.5, 1):
        shop.order(int(ORDERS * share))
        shop.reaches(share - 0.3)
        control("kill9")
        control("start")
    shop.completes()
    shop.stop()
    shop.check()


def restored(shop: Shop) -> None:
    """Restarts the instances with their state, then without one's state, then without any."""
    for share, lost in ((0.25, ()), (0.5, "a"), (0.75, "ab"), (1, ())):
        shop.order(int(ORDERS * share))
        shop.completes()
        if share == 0.25:
            doctor.finds_nothing(shop.name)
        shop.stop()
        if share < 1:
            for letter in lost:
                shutil.rmtree(shop.state(letter))
            for instance in shop.instances:
                instance.start()
    shop.check()


def run(check, *words: str) -> None:
    shop = Shop(*words)
    shop.add_instance("a")
    shop.add_instance("b")
    check(shop)


def with_state_at_one_instance(name: str, jars: str, **group_config: str) -> Shop:
    shop = Shop(name, EXACTLY, "streams", jars)
    topics.configure(name, kind=ResourceType.GROUP, **group_config)
    shop.add_instance("a")
    shop.order(ORDERS // 2)
    shop.completes()
    return shop


def says(instance: Program, words: str) -> None:
    def has_said() -> bool:
        instance.check()
        return words in instance.said()

    eventually(f"an instance logs {words!r}", has_said)


def standby() -> None:
    """The standby tasks of one instance become active when the other is killed. Kafka's tool shows them."""
    # The older Kafka Streams uses version 0 of the heartbeat.
    shop = with_state_at_one_instance("shop-standby", FRAMEWORKS, streams_num_standby_replicas="1")
    second = shop.add_instance("b")
    says(second, "standby task has read")
    words = ("--bootstrap-server", topics.BOOTSTRAP, "--describe", "--group", shop.name)
    members = "\n".join(Program.answer(TOOL, *words, "--members", jars=KAFKA_TOOLS))
    assert re.search("ACTIVE: .*STANDBY: ", members), members
    first = shop.instances.pop(0)
    first.kill9()
    Program.programs.remove(first)
    shop.order(ORDERS)
    says(second, "standby task ends: PROMOTED")
    shop.completes()
    shop.stop()
    shop.check()


def warm_up() -> None:
    """A new instance copies the state of a task before it gets the task. The group has no standby replicas."""
    # With this interval, only the reported offsets can end a warm-up.
    shop = with_state_at_one_instance(
        "shop-warm-up", NEWER_STREAMS, streams_task_offset_interval_ms="3600000"
    )
    says(shop.add_instance("b"), "standby task ends: PROMOTED")
    shop.order(ORDERS)
    shop.completes()
    shop.stop()
    shop.check()


def static() -> None:
    """A static member gets its tasks back after a restart, without a rebalance."""
    shop = Shop("shop-static", EXACTLY, "streams")
    topics.configure(shop.name, kind=ResourceType.GROUP, streams_session_timeout_ms="60000")
    instance = shop.add_instance("a", is_static=True)
    words = ("--bootstrap-server", topics.BOOTSTRAP, "--describe", "--group", shop.name)

    def group() -> list:
        return Program.answer(TOOL, *words, "--state", "--verbose", jars=KAFKA_TOOLS)

    shop.order(ORDERS // 2)
    shop.completes()
    before = group()
    assert "Stable" in before[-1], before
    instance.stop()
    instance.start()
    shop.order(ORDERS)
    shop.completes()
    equal(before, group(), "the epochs of the group")
    shop.stop()
    shop.check()


CHECKS = {"app-kill9": app_killed, "broker-kill9": broker_killed, "restored": restored}
CASES = [
    (words, what, protocol)
    for n, (words, what) in enumerate(product(GUARANTEES, CHECKS))
    # A quick run has each check with both guarantees and both protocols, but not in all combinations.
    for protocol in ([PROTOCOLS[n % 2]] if QUICK else PROTOCOLS)
]
PROMISES = {
    f"{words}-{what}-{protocol}": partial(
        run, CHECKS[what], f"shop-{words}-{what}-{protocol}", GUARANTEES[words], protocol
    )
    for words, what, protocol in CASES
}
NEEDS = {name: "transactions" for name in PROMISES if name.startswith("exactly-once")}
NEEDS |= {name: "streams-groups" for name in PROMISES if name.endswith("streams")}
PROMISES |= {"standby": standby, "static": static, "warm-up": warm_up}
NEEDS |= {"standby": "streams-groups", "static": "streams-groups", "warm-up": "warm-up-tasks"}
