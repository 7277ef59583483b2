"""The endurance test's transactional producer that lives as long as the cluster.

It keeps a transaction open across each operation, in a topic whose retention runs all the time.
"""

import time

from confluent_kafka import KafkaError, KafkaException, TopicPartition

# As in `rolling_topic.rs`.
TOPIC = "rolling"
RETENTION_S = 5
# Retention waits while a replica is down, and for the end of a segment.
EXPIRY_DELAY_MAX_S = 60
TIMEOUT_S = 90
ABORTED_EVERY = 3
ABORT_FLUSH_S = 2


class Transactor:
    """`send(producer, topic, partition)` writes a new record and returns it."""

    def __init__(self, producer, send):
        self.producer = producer
        self.send = send
        self.count = 0
        # The records of `TOPIC`, each with a time before it was sent.
        self.committed = []
        self.open = None
        producer.init_transactions(TIMEOUT_S)

    def transact(self, partitions):
        """Writes one transaction to `partitions`, and returns its records unless it is aborted."""
        self.producer.begin_transaction()
        records = [self.send(self.producer, *partition) for partition in partitions]
        return records if self.finish() else []

    def begin(self):
        self.producer.begin_transaction()
        self.open = []
        self.write()
        self.producer.flush(TIMEOUT_S)

    def write(self):
        if self.open is None:
            return
        try:
            self.open.append((time.time(), self.send(self.producer, TOPIC, 0)))
        except KafkaException as error:
            # The transaction has failed, and `end` gets the cause.
            if error.args[0].code() != KafkaError._STATE:
                raise
        self.producer.poll(0)

    def end(self):
        records, self.open = self.open, None
        try:
            if records is not None and self.finish():
                self.committed += records
        except KafkaException as error:
            # librdkafka gives a transaction up if a broker refuses one of several batches in flight.
            if not error.args[0].txn_requires_abort():
                raise
            self.producer.abort_transaction(TIMEOUT_S)

    def finish(self):
        """Ends the transaction, and returns whether it is committed."""
        self.count += 1
        if self.count % ABORTED_EVERY == 0:
            # A failed transaction never sends its last records.
            self.producer.flush(ABORT_FLUSH_S)
            self.producer.abort_transaction(TIMEOUT_S)
            return False
        self.producer.commit_transaction(TIMEOUT_S)
        return True

    def hold_offset(self, consumer):
        """Ends the writes, and leaves the topic's end as the group's offset in an open transaction."""
        self.end()
        self.producer.begin_transaction()
        _, end = consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), TIMEOUT_S)
        offsets = [TopicPartition(TOPIC, 0, end)]
        self.producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)

    def commit_offset(self):
        self.producer.commit_transaction(TIMEOUT_S)

    def check(self, read):
        """The topic must have exactly the newest committed records, back to its retention at least."""
        deleted = self.committed[: len(self.committed) - len(read)]
        kept = self.committed[len(deleted) :]
        if [record[2] for record in read] != [record[2] for _, record in kept]:
            raise ValueError(f"{TOPIC} has {read}, but the newest committed records are {kept}")
        if deleted and deleted[-1][0] > time.time() - RETENTION_S:
            raise ValueError(f"{TOPIC} lacks {deleted[-1]}, which is within its retention")
        if kept and kept[0][0] < time.time() - RETENTION_S - EXPIRY_DELAY_MAX_S:
            raise ValueError(f"retention has not deleted {kept[0]} of {TOPIC}")
