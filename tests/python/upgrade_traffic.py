"""Exactly-once traffic from librdkafka during a rolling upgrade.

`step` on standard input aborts one transaction of orders and commits one, and waits until a consumer
group has turned those orders into receipts. `check` reads both topics from their start. Each prints `ok`.
"""

import sys
import time
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

TIMEOUT_S = 200
PARTITIONS = range(3)
CLIENT = dict(line.split("=", 1) for line in Path("client.properties").read_text().splitlines())
CLIENT |= {"log_level": 2, "broker.address.family": "v4", "reconnect.backoff.max.ms": 1000}
CONSUMER = CLIENT | {"enable.auto.commit": False, "auto.offset.reset": "earliest"}


def new_producer(name):
    producer = Producer(CLIENT | {"transactional.id": name, "transaction.timeout.ms": TIMEOUT_S * 1000})
    producer.init_transactions(TIMEOUT_S)
    return producer


def messages(consumer):
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        if (message := consumer.poll(1)) is not None:
            yield message
    raise TimeoutError("records are missing")


def write(producer, topic, value):
    producer.begin_transaction()
    for partition in PARTITIONS:
        producer.produce(topic, value, partition=partition)
    assert producer.flush(TIMEOUT_S) == 0


def step(number):
    write(shop, "orders", "aborted")
    shop.abort_transaction(TIMEOUT_S)
    write(shop, "orders", str(number))
    shop.commit_transaction(TIMEOUT_S)

    offsets = []
    for _, message in zip(PARTITIONS, messages(group), strict=False):
        if message.error():
            raise KafkaException(message.error())
        assert message.value() == str(number).encode(), (number, message.value())
        offsets.append(TopicPartition("orders", message.partition(), message.offset() + 1))

    write(billing, "receipts", str(number))
    billing.send_offsets_to_transaction(offsets, group.consumer_group_metadata(), TIMEOUT_S)
    billing.commit_transaction(TIMEOUT_S)
    return offsets


def check(count, offsets):
    expected = {it.partition: it.offset for it in offsets}
    assert {it.partition: it.offset for it in group.committed(offsets, TIMEOUT_S)} == expected

    reader = Consumer(CONSUMER | {"group.id": "check", "enable.partition.eof": True})
    values = {(topic, partition): [] for topic in ["orders", "receipts"] for partition in PARTITIONS}
    reader.assign([TopicPartition(*place, OFFSET_BEGINNING) for place in values])
    unfinished = set(values)
    for message in messages(reader):
        place = (message.topic(), message.partition())
        if not message.error():
            values[place].append(int(message.value()))
        elif message.error().code() != KafkaError._PARTITION_EOF:
            raise KafkaException(message.error())
        elif count - 1 in values[place]:
            unfinished.discard(place)
        if not unfinished:
            break
    assert all(found == list(range(count)) for found in values.values()), values


shop, billing = new_producer("shop"), new_producer("billing")
group = Consumer(CONSUMER | {"group.id": "billing"})
group.subscribe(["orders"])
committed = []
for index, command in enumerate(sys.stdin):
    if command.strip() == "step":
        committed = step(index)
    else:
        check(index, committed)
    print("ok", flush=True)
