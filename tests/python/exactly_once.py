"""An exactly-once application of librdkafka that notes each acknowledgement (tests/README.md).

`ExactlyOnce.java` does the same with the Java client.
"""

import itertools
import threading
import time

from common import serve
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

SECONDS = 60
PARTITIONS = 3
PER_SECOND = 100
ABORT_EVERY = 4


class Application:
    def connect(self, bootstrap):
        self.settings = {"bootstrap.servers": bootstrap}

    def start(self, name, partition, run):
        self.name, self.partition, self.run = name, partition, run
        self.acknowledged = []
        self.sent = 0
        self.commits = 0
        self.consumed = 0
        self.error = None
        for work in (self._write, self._copy):
            threading.Thread(target=self._guard, args=(work,), daemon=True).start()

    def status(self):
        return {"sent": self.sent, "commits": self.commits, "failure": self.error}

    def stop(self):
        """The test then kills the process, because a blocked librdkafka call cannot be interrupted."""
        return {"consumed": self.consumed, "acknowledged": list(self.acknowledged)}

    def read(self, topics):
        """The committed records of `topics`."""
        consumer = self._consumer("reader", {"enable.partition.eof": True})
        pending = {(topic, index) for topic in topics for index in range(PARTITIONS)}
        consumer.assign([TopicPartition(*it, OFFSET_BEGINNING) for it in pending])
        rows = []
        deadline = time.monotonic() + SECONDS
        while pending:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no end of {pending}")
            for message in consumer.consume(10_000, 0.05):
                if message.error() is None:
                    rows.append(row_of(message))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    pending.discard((message.topic(), message.partition()))
                else:
                    raise KafkaException(message.error())
        consumer.close()
        return rows

    def committed(self, group, partition):
        consumer = self._consumer(group, {})
        offset = consumer.committed([TopicPartition("input", partition)], SECONDS)[
            0
        ].offset
        consumer.close()
        return max(offset, 0)

    def _consumer(self, group, extra):
        own = {
            "group.id": group,
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
        }
        return Consumer(
            {
                **self.settings,
                **own,
                "check.crcs": True,
                "fetch.wait.max.ms": 100,
                **extra,
            }
        )

    def _guard(self, work):
        try:
            work()
        except KafkaException as error:
            self.error = repr(error)

    def _noting(self, rows):
        def delivered(error, message):
            if error is None:
                rows.append(row_of(message))
            else:
                self.error = str(error)

        return delivered

    def _write(self):
        producer = Producer(
            {**self.settings, "enable.idempotence": True, "acks": "all"}
        )
        delivered = self._noting(self.acknowledged)
        start = time.monotonic()
        while True:
            while self.sent < (time.monotonic() - start) * PER_SECOND:
                value = f"{self.name} plain {self.run} {self.sent}"
                for topic in ("input", "orders", "balances"):
                    producer.produce(
                        topic, value, value, self.partition, on_delivery=delivered
                    )
                self.sent += 1
            producer.poll(0.01)

    def _copy(self):
        producer = Producer({**self.settings, "transactional.id": self.name})
        producer.init_transactions(SECONDS)
        position = self.committed(self.name, self.partition)
        consumer = self._consumer(self.name, {})
        consumer.assign([TopicPartition("input", self.partition, position)])
        messages = []
        for attempt in itertools.count(1):
            while not messages:
                messages = consumer.consume(1000, 0.05)
            rows = []
            producer.begin_transaction()
            for message in messages:
                if message.error():
                    raise KafkaException(message.error())
                value = f"{self.name} copy {message.offset()}"
                for topic in ("orders", "balances"):
                    partition = message.offset() % PARTITIONS
                    producer.produce(
                        topic, value, value, partition, on_delivery=self._noting(rows)
                    )
            end = messages[-1].offset() + 1
            producer.produce(
                "balances", f"{self.name} total {end}", self.name, self.partition
            )
            offsets = [TopicPartition("input", self.partition, end)]
            producer.send_offsets_to_transaction(
                offsets, consumer.consumer_group_metadata(), SECONDS
            )
            producer.flush(SECONDS)
            if attempt % ABORT_EVERY == 0:
                producer.abort_transaction(SECONDS)
                continue
            producer.commit_transaction(SECONDS)
            self.acknowledged.extend(rows)
            self.consumed = end
            self.commits += 1
            messages = []


def row_of(message):
    return [
        message.topic(),
        message.partition(),
        message.offset(),
        message.value().decode(),
    ]


serve(Application())
