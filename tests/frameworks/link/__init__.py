"""Tests `klamm link` with Apache Kafka as the source. Each test has its own link and topics."""

from . import copying, moving, problems, security

PROMISES = copying.PROMISES | moving.PROMISES | security.PROMISES | problems.PROMISES
NEEDS: dict[str, str] = {}
