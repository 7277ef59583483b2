"""Records that are written and read beside a test, through confluent-kafka (tests/README.md)."""

import json
import threading
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

# What a producer may hold that is not acknowledged yet, so that a fault does not fill its memory.
PENDING_MAX = 20_000
# How long the end may take when a fault has just been healed.
END_SECONDS = 75


class Load(threading.Thread):
    """Writes numbered records until it is stopped, and notes what becomes of them."""

    def __init__(self, settings, name, topic, partitions, per_second):
        super().__init__(daemon=True)
        self.name_, self.topic, self.partitions, self.per_second = name, topic, partitions, per_second
        self.producer = Producer(
            {**settings, "enable.idempotence": True, "acks": "all", "message.timeout.ms": 60000}
        )
        self.sent = {partition: 0 for partition in partitions}
        self.acknowledged = {partition: [] for partition in partitions}
        self.failed = {}
        self.stopping = threading.Event()
        self.start()

    def run(self):
        start, count = time.monotonic(), 0
        while not self.stopping.is_set():
            due = int((time.monotonic() - start) * self.per_second)
            while count < due and len(self.producer) < PENDING_MAX:
                self.send(self.partitions[count % len(self.partitions)])
                count += 1
            self.producer.poll(0.005)
        self.producer.flush(END_SECONDS)

    def send(self, partition):
        sequence = self.sent[partition]
        value = f"{self.name_} {partition} {sequence} {'x' * (sequence % 200)}"
        try:
            self.producer.produce(
                self.topic, value=value, partition=partition, on_delivery=self.delivered(sequence)
            )
            self.sent[partition] += 1
        except Exception as error:  # what was not taken was not sent
            self.fail(f"not taken: {error}")

    def delivered(self, sequence):
        def report(error, message):
            if error is not None:
                self.fail(error.name())
            else:
                row = (sequence, message.offset(), int(time.time() * 1000))
                self.acknowledged[message.partition()].append(row)

        return report

    def fail(self, reason):
        self.failed[reason] = self.failed.get(reason, 0) + 1

    def status(self):
        return {
            "acknowledged": {partition: len(rows) for partition, rows in self.acknowledged.items()},
            "failed": self.failed,
        }

    def stop(self):
        self.stopping.set()
        self.join(END_SECONDS + 10)
        rows = [[partition, *row] for partition, rows in self.acknowledged.items() for row in rows]
        return {"sent": self.sent, "acknowledged": rows, "failed": self.failed}


class Follower(threading.Thread):
    """Reads partitions from their start until it has everything below the ends it is told."""

    def __init__(self, settings, topic, partitions):
        super().__init__(daemon=True)
        # An offset that is no longer there is an error to be seen, not a reason to skip.
        extra = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
        self.statistics = "{}"
        extra.update({"statistics.interval.ms": 10_000, "stats_cb": self.keep_statistics})
        self.consumer = Consumer({**settings, **extra, "check.crcs": True})
        # By number: what is looked up is not asked for again when a broker does not know it yet.
        self.consumer.assign([TopicPartition(topic, one, 0) for one in partitions])
        self.records, self.next, self.error = [], {}, None
        self.heard = threading.Condition()
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.is_set():
            messages = self.consumer.consume(500, 0.05)
            with self.heard:
                for message in messages:
                    self.note(message)
                self.heard.notify()
        self.consumer.close()

    def note(self, message):
        if message.error() is None:
            value = message.value().decode()
            self.records.append((message.partition(), message.offset(), value))
            self.next[message.partition()] = message.offset() + 1
        elif message.error().code() == KafkaError._AUTO_OFFSET_RESET:
            self.error = str(message.error())

    def keep_statistics(self, text):
        self.statistics = text

    def client_state(self):
        """Shows whether a stalled consumer waits for a broker's response, or sends no request."""
        statistics = json.loads(self.statistics)
        brokers = {
            name: [broker[field] for field in ("state", "outbuf_cnt", "waitresp_cnt", "rxidle")]
            for name, broker in statistics.get("brokers", {}).items()
        }
        partitions = {
            index: [partition[field] for field in ("leader", "broker", "leader_epoch", "fetch_state")]
            for topic in statistics.get("topics", {}).values()
            for index, partition in topic["partitions"].items()
        }
        return f"brokers (state, unsent, awaited, idle µs) {brokers}; partitions (leader, broker, epoch, state) {partitions}"

    def stop(self, ends):
        def is_there():
            return all(self.next.get(int(one), 0) >= end for one, end in ends.items())

        with self.heard:
            self.heard.wait_for(lambda: self.error or is_there(), END_SECONDS)
            if not is_there():
                progress = f"{ends} wanted, {self.next} read"
                raise RuntimeError(f"{self.error or 'too late'}: {progress}; {self.client_state()}")
        self.stopping.set()
        self.join(10)
        if self.error:
            raise RuntimeError(self.error)
        return self.records
