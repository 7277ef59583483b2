"""librdkafka writers that increment a counter by conditional appends: the record at offset N is increment N + 1."""

import itertools
import threading

from common import serve
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

TIMEOUT_S = 30


class Driver:
    def __init__(self):
        self.stopping = threading.Event()
        self.threads = []
        self.offsets = {}
        self.refused = []

    def start(self, bootstrap, topic, writers):
        for writer in range(writers):
            thread = threading.Thread(target=self.write, args=(bootstrap, topic, f"librdkafka-{writer}"), daemon=True)
            thread.start()
            self.threads.append(thread)

    def write(self, bootstrap, topic, writer):
        settings = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 0}
        admin = AdminClient(settings)
        producer = Producer({**settings, "enable.idempotence": True, "message.timeout.ms": TIMEOUT_S * 1000})
        partition = TopicPartition(topic, 0)

        for attempt in itertools.takewhile(lambda _: not self.stopping.is_set(), itertools.count()):
            try:
                ends = admin.list_offsets({partition: OffsetSpec.latest()}, request_timeout=2)
                expected = ends[partition].result().offset
            except KafkaException:
                self.stopping.wait(0.1)
                continue
            name = f"{writer}-{attempt}"

            def delivered(error, _message, name=name, expected=expected):
                # After any other error, the outcome is unknown.
                if error is None:
                    self.offsets[name] = expected
                elif error.code() == KafkaError.INVALID_RECORD:
                    self.refused.append(name)

            headers = {"keld-expected-offset": str(expected)}
            producer.produce(topic, name, partition=0, headers=headers, on_delivery=delivered)
            producer.flush()

    def acknowledged(self):
        return len(self.offsets)

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return {"acknowledged": self.offsets, "refused": self.refused}


if __name__ == "__main__":
    serve(Driver())
