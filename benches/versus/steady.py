"""A producer with librdkafka's defaults that sends a record every two milliseconds, and writes the time of every
acknowledgement to standard output. Exits when standard input is closed.

    python steady.py BOOTSTRAP-SERVERS TOPIC [KEY=VALUE ...]
"""

import sys
import threading
import time

from confluent_kafka import Producer


def main(servers, topic, *settings):
    ended = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
    given = dict(setting.split("=") for setting in settings)
    producer = Producer({"bootstrap.servers": servers, "acks": "all", "log_level": 2} | given)

    def acknowledged(error, _message):
        if error:
            sys.exit(f"a record was not delivered: {error}")
        print(time.time_ns() // 1000, flush=True)

    while not ended.is_set():
        producer.produce(topic, b"record", on_delivery=acknowledged)
        producer.poll(0.002)
    producer.flush(60)


if __name__ == "__main__":
    main(*sys.argv[1:])
