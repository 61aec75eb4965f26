"""The tools for share groups: set the start offset, consume, describe and delete."""

from suite import unique
from tool import consume, has, made, produce, run


def share_group():
    topic, group = made("shared"), unique("shared")
    both = ("--group", group, "--topic", topic)
    produce(topic, range(10))
    has(
        run("share-groups", "--reset-offsets", *both, "--to-earliest", "--execute"),
        rf"^{group}\s+{topic}\s+0\s+0\s*$",
    )
    printed = run("console-share-consumer", *both, "--max-messages", 10, "--timeout-ms", 30_000)
    has(printed, "\n".join(map(str, range(10))), "^Processed a total of 10 messages$")
    has(
        run("share-groups", "--describe", "--group", group), rf"^{group}\s+{topic}\s+0\s+10\s+0\s*$"
    )
    has(run("share-groups", "--delete-offsets", *both), rf"^{topic}\s+Successful")
    has(run("share-groups", "--delete", "--group", group), "was successful")


def dead_letters():
    topic, group = made("jobs"), unique("workers")
    dead = made("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true")
    settings = (
        "share.auto.offset.reset=earliest",
        f"errors.deadletterqueue.topic.name={dead}",
        "errors.deadletterqueue.copy.record.enable=true",
    )
    run("configs", "--alter", "--group", group, "--add-config", ",".join(settings))
    produce(topic, ["job"])
    both = ("--group", group, "--topic", topic)
    run("console-share-consumer", *both, "--reject", "--max-messages", 1, "--timeout-ms", 30_000)
    headers = {
        "topic": topic,
        "partition": 0,
        "offset": 0,
        "group": group,
        "delivery.count": 1,
        "message": "Offset rejected by client.",
    }
    printed = "\n".join(consume(dead, 1, "--formatter-property", "print.headers=true"))
    has(printed, ",".join(f"__dlq.errors.{name}:{it}" for name, it in headers.items()), "\tjob$")


PROMISES = {"share-group": share_group, "dead-letters": dead_letters}
NEEDS = dict.fromkeys(PROMISES, "share-groups")
