"""The tools for share groups: set the start offset, consume, describe and delete."""

from suite import unique
from tool import has, made, produce, run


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


PROMISES = {"share-group": share_group}
NEEDS = {"share-group": "share-groups"}
