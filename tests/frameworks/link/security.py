"""A source with TLS, logins and an authorizer."""

import base64
import os
from functools import partial
from pathlib import Path
from typing import NamedTuple

import topics
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from patience import eventually
from program import WORK
from suite import control, equal
from workers import properties

from .commands import (
    SOURCE,
    SOURCE_DATA,
    TARGET,
    TARGET_CONTROL,
    Link,
    attempt,
    contains,
    create,
    klamm,
    printed,
    rejection,
    run,
    write_batch,
)

MODULES = "org.apache.kafka.common.security"
TARGET_HOME = Path(os.environ["TARGET_HOME"])


class Login(NamedTuple):
    """A line of LOGINS; see tests/clients/harness/credentials.py."""

    address: str
    protocol: str
    mechanism: str
    right: str
    wrong: str

    def options(self, name: str, secret: str, user: str = "alice") -> tuple[str, Path]:
        """Writes a client configuration of Kafka."""
        settings = {
            "bootstrap.servers": self.address,
            "security.protocol": self.protocol,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": os.environ["AUTHORITY"],
        }
        if not self.mechanism:
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": secret}
        elif self.mechanism == "OAUTHBEARER":
            (token := WORK / f"{name}.token").write_text(secret)
            settings["sasl.oauthbearer.token.endpoint.url"] = token.as_uri()
        else:
            kind = "plain.Plain" if self.mechanism == "PLAIN" else "scram.Scram"
            module = f"{MODULES}.{kind}LoginModule"
            settings["sasl.jaas.config"] = (
                f'{module} required username="{user}" password="{secret}";'
            )
        if self.mechanism:
            settings["sasl.mechanism"] = self.mechanism
        return "--client-config", properties(name, settings)

    def secret_text(self) -> str:
        """The password, the token, or a line from the middle of the private key."""
        return self.right if self.mechanism else Path(self.right).read_text().splitlines()[10]


LOGINS = {
    name.removeprefix("login-"): Login(*rest)
    for name, *rest in (line.split("\t") for line in os.environ["LOGINS"].splitlines())
}


def login_works(name: str) -> None:
    login, topic = LOGINS[name], create(f"{name}.secured")
    write_batch(topic, range(10))
    wrong = Link(name, source=login.options(f"{name}-wrong", login.wrong))
    contains(rejection(*wrong.creation), "cannot use the source")
    with Link(name, source=login.options(name, login.right)) as link:
        link.reaches_the_end(topic)
        # The node must find the login in its metadata.
        control("restart", TARGET_CONTROL)
        write_batch(topic, range(10, 20))
        link.reaches_the_end(topic)
        link.verify(topic)
        is_never_shown(login.secret_text(), name)


def target_log() -> str:
    return "".join(it.read_text() for it in TARGET_HOME.rglob("broker.log"))


def is_never_shown(secret: str, link: str) -> None:
    dump = ("dump", *TARGET_HOME.rglob("metadata/*.log"), "--print-data-log")
    texts = {}
    for form in ("text", "json"):
        texts[f"the dump as {form}"] = run(*dump, "--output", form).stdout
        for words in (("link", "status", link), ("link", "list"), ("cluster", "events")):
            texts[f"{' '.join(words)} as {form}"] = klamm(*words, "--output", form)
    texts["the output of commands"] = "".join(printed)
    plain = secret.encode()
    forms = (secret, base64.b64encode(plain).decode().rstrip("="), plain.hex())
    for what, text in texts.items():
        # Otherwise the search could be in the wrong place.
        assert link in text, f"{what} does not mention link {link}"
        assert not any(form in text for form in forms), f"{what} shows the secret"
    log = target_log()
    assert log and not any(form in log for form in forms), "the log is empty or shows the secret"


def set_password(user: str, password: str) -> tuple[str, Path]:
    """Sets it at the source, and returns the options that log in with it."""
    kind = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    change = UserScramCredentialUpsertion(user, kind, password.encode())
    topics.admin(SOURCE).alter_user_scram_credentials([change])[user].result()
    return LOGINS["scram-sha-512-tls"].options(user, password, user)


def changed_password() -> None:
    topic, passwords = create("password.orders"), ("first-of-erin", "second-of-erin")
    write_batch(topic, range(10))
    klamm("acl", "allow", "erin", "describe", "--cluster", at=SOURCE)
    klamm("acl", "allow", "erin", "read,describe-configs", topic, at=SOURCE)
    link = Link("password", source=set_password("erin", passwords[0]))
    eventually(
        "create accepts", lambda: "1 new topic" in attempt(*link.creation, "--dry-run").stdout
    )
    with link:
        link.reaches_the_end(topic)
        eventually(
            "the status lists the user that is missing here",
            lambda: any("erin" in it["text"] for it in link.status()["notes"]),
        )
        link.source = set_password("erin", passwords[1])
        alter = ("link", "alter", link.name, *link.source)
        eventually("Kafka has the password", lambda: attempt(*alter, "--dry-run").returncode == 0)
        # Open connections keep their login.
        control("restart", TARGET_CONTROL)
        write_batch(topic, range(10, 20))
        eventually("the log names the link", lambda: "link=password" in target_log())
        eventually("a partition waits", lambda: any(it["problem"] for it in link.partitions(topic)))
        is_never_shown(passwords[0], link.name)
        klamm(*alter)
        link.reaches_the_end(topic)
        link.verify(topic)
        for password in passwords:
            is_never_shown(password, link.name)


def missing_rights() -> None:
    topic = create("rights.orders")
    write_batch(topic, range(10))
    link = Link("rights", "--forward-writes", source=set_password("bob", "secret-of-bob"))
    for granted, missing in (
        ("describe", "READ and DESCRIBE_CONFIGS and WRITE"),
        ("read", "DESCRIBE_CONFIGS and WRITE"),
        ("describe-configs", "WRITE"),
    ):
        klamm("acl", "allow", "bob", granted, topic, at=SOURCE)
        # Kafka applies a rule some time after its response.
        eventually(
            f"create says that {missing} is missing",
            lambda: (
                f"lacks {missing} on topic {topic}" in attempt(*link.creation, "--dry-run").stderr
            ),
        )
    contains(rejection(*link.creation), "lacks WRITE")
    assert topic not in topics.names(TARGET), "a rejected link has created its topic"

    unforwarded = [it for it in link.creation if it != "--forward-writes"]
    for kind in ("topics", "groups"):
        contains(attempt(*unforwarded, "--dry-run").stderr, f"all {kind} that match 'rights.*'")

    # The rights that the manual names are enough.
    klamm("consume", topic, "--group", "rights", "--from-beginning", "--exit-at-end", at=SOURCE)
    klamm("acl", "allow", "bob", "describe", "--group", "rights", at=SOURCE)
    klamm("acl", "allow", "bob", "describe", "--cluster", at=SOURCE)
    klamm("acl", "allow", "bob", "write", topic, at=SOURCE)
    eventually("create accepts", lambda: attempt(*link.creation, "--dry-run").returncode == 0)
    with link:
        link.lets_move("rights")
        klamm("produce", topic, given="forwarded\n")
        equal({0: 11}, topics.offsets(topic, SOURCE), "the end of the source")
        link.verify(topic)
        is_never_shown("secret-of-bob", link.name)
    # Kafka fails on some requests that it must deny, and then never responds.
    logged = (SOURCE_DATA.parent / "broker.log").read_text().splitlines()
    failures = [it for it in logged if "Unexpected error handling" in it and "klamm-link" in it]
    equal([], failures, "requests of links that Kafka could not handle")


def rules(at: str) -> set:
    every = AclBindingFilter(
        ResourceType.ANY,
        None,
        ResourcePatternType.ANY,
        None,
        None,
        AclOperation.ANY,
        AclPermissionType.ANY,
    )
    return set(topics.admin(at).describe_acls(every).result())


def acl_copy() -> None:
    before = len(rules(SOURCE))
    for words in (
        ("allow", "carol", "read", "orders-*", "--group", "billing"),
        ("allow", "carol", "write", "--transactional-id", "payments", "--from", "127.0.0.1"),
        ("allow", "carol", "describe", "--cluster"),
        ("deny", "carol", "read", "orders-private"),
    ):
        klamm("acl", *words, at=SOURCE)
    eventually("the source has the rules", lambda: len(rules(SOURCE)) == before + 5)
    klamm("acl", "allow", "dave", "read", "only-here")
    eventually("the target has its rule", lambda: len(rules(TARGET)) == 1)
    own, theirs = rules(TARGET), rules(SOURCE)
    login = LOGINS["scram-sha-256-tls"]
    copy = ("acl", "copy", *login.options("acl-copy", login.right))
    klamm(*copy, "--dry-run")
    equal(own, rules(TARGET), "rules after a dry run")
    klamm(*copy)
    eventually("the rules are added", lambda: rules(TARGET) == own | theirs)
    klamm(*copy, "--exact", "--yes")
    eventually("the other rule is removed", lambda: rules(TARGET) == theirs)


def user_at_kafka() -> None:
    """Kafka takes only one change of a user in a request."""

    def mechanisms() -> int:
        users = topics.admin(SOURCE).describe_user_scram_credentials().result()
        return len(users["frank"].scram_credential_infos) if "frank" in users else 0

    klamm("user", "create", "frank", at=SOURCE)
    eventually("the user has both mechanisms", lambda: mechanisms() == 2)
    klamm("user", "delete", "frank", "--yes", at=SOURCE)
    eventually("the user is gone", lambda: mechanisms() == 0)


TESTED = ("certificate", "plain-tls", "scram-sha-256-tls", "oauthbearer-tls")
PROMISES = {f"login-{name}": partial(login_works, name) for name in TESTED}
PROMISES |= {
    "changed-password": changed_password,
    "missing-rights": missing_rights,
    "acl-copy": acl_copy,
    "user-at-kafka": user_at_kafka,
}
