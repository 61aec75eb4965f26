"""Long timeouts and slow polling, because the tested programs share the machine with the test."""

import suite

# In seconds. A transaction left open by a kill times out after 10 to 60 s, and Kafka's admin client
# waits for 60 s.
PATIENCE = 180
PAUSE = 0.1


def eventually(what: str, condition) -> None:
    suite.eventually(what, condition, PATIENCE, PAUSE)
