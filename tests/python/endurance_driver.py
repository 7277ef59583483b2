"""The librdkafka clients of the endurance test (docs/design/endurance.md).

A record is reported as [topic, partition, number, offset]. Numbers are unique and increase.
"""

import itertools
import json
import threading
import time

from common import serve
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)

KEYS = 5
FIRST_LOADED_NUMBER = 1 << 41
TIMEOUT_S = 30
WRITE_INTERVAL_S = 0.1
RECONNECT = {"reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}


def encode(partition, number):
    """The key and the value of a record. `keld produce` writes the rows of a file without spaces."""
    separators = (",", ":") if number >= FIRST_LOADED_NUMBER else None
    value = json.dumps({"n": number, "p": partition}, separators=separators)
    return f"k{partition}-{number % KEYS}".encode(), value.encode()


def decode(message):
    """Reports a record with the partition that it was first written to, which a pipe does not keep."""
    value = json.loads(message.value())
    if (message.key(), message.value()) != encode(value["p"], value["n"]):
        raise ValueError(f"{message.topic()} has a changed record: {message.key()} {message.value()}")
    return [message.topic(), value["p"], value["n"], message.offset()]


def open_consumer(bootstrap):
    return Consumer(
        {
            **RECONNECT,
            "bootstrap.servers": bootstrap,
            "group.id": "endurance-reader",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
            "fetch.wait.max.ms": 50,
        }
    )


def assign(consumer, topics):
    """Assigns every partition of `topics`, which maps names to partition counts."""
    partitions = [(topic, partition) for topic, count in topics.items() for partition in range(count)]
    consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in partitions])
    return partitions


class Traffic(threading.Thread):
    """An idempotent producer and a consumer on every partition of some topics."""

    def __init__(self, bootstrap, topics, numbers):
        super().__init__(daemon=True)
        self.numbers = numbers
        self.sent = []
        self.received = []
        self.error = None
        self.stopping = threading.Event()
        settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True}
        self.producer = Producer({**RECONNECT, **settings, "message.timeout.ms": TIMEOUT_S * 1000})
        self.consumer = open_consumer(bootstrap)
        self.partitions = assign(self.consumer, topics)

        # Even the shortest operation then meets a producer with state, an active consumer and keys that repeat.
        for _ in range(KEYS + 1):
            self.write()
        self.producer.flush(TIMEOUT_S)
        if self.partitions:
            self.receive(1, TIMEOUT_S)

    def receive(self, count, timeout_s):
        self.received += [decode(one) for one in self.consumer.consume(count, timeout_s) if not one.error()]

    def write(self):
        for topic, partition in self.partitions:
            record = [topic, partition, next(self.numbers), None]

            def delivered(error, message, record=record):
                # The ack of a retried batch may have no offset.
                offset = message.offset()
                if not error and offset is not None and offset >= 0:
                    record[3] = offset

            key, value = encode(partition, record[2])
            self.producer.produce(topic, value, key, partition=partition, on_delivery=delivered)
            self.sent.append(record)

    def run(self):
        try:
            while not self.stopping.wait(WRITE_INTERVAL_S):
                self.write()
                self.producer.poll(0)
                self.receive(10_000, 0)
        except Exception as error:  # noqa: BLE001 - `finish` raises it in the main thread
            self.error = error

    def finish(self):
        self.stopping.set()
        self.join()
        self.producer.flush(TIMEOUT_S + 5)
        self.consumer.close()
        if self.error:
            raise self.error
        return {"sent": self.sent, "received": self.received}


class Driver:
    def __init__(self):
        self.numbers = itertools.count()
        self.traffic = None

    def start_traffic(self, bootstrap, topics):
        self.traffic = Traffic(bootstrap, topics, self.numbers)
        self.traffic.start()

    def stop_traffic(self):
        """The records sent, with a null offset if not acknowledged, and the records received."""
        traffic, self.traffic = self.traffic, None
        return traffic.finish()

    def read(self, bootstrap, topics):
        """The partition counts and all committed records of those of `topics` that exist."""
        consumer = open_consumer(bootstrap)
        try:
            existing = consumer.list_topics(timeout=TIMEOUT_S).topics
            counts = {topic: len(existing[topic].partitions) for topic in topics if topic in existing}
            unfinished = set(assign(consumer, counts))
            records = []
            deadline = time.monotonic() + TIMEOUT_S
            while unfinished:
                if time.monotonic() > deadline:
                    raise TimeoutError(f"cannot read to the end of {sorted(unfinished)}")
                message = consumer.poll(0.1)
                if message is None:
                    continue
                if not message.error():
                    records.append(decode(message))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard((message.topic(), message.partition()))
            return {"partitions": counts, "records": records}
        finally:
            consumer.close()


if __name__ == "__main__":
    serve(Driver())
