"""A PostgreSQL database that a pipe captures, and a reader of the states in a view's topic."""

import collections
import decimal
import itertools
import json
import os

import psycopg
from confluent_kafka import Consumer, KafkaError, TopicPartition
from support import BOOTSTRAP, TIMEOUT_S, admin, create, topics
from view_support import keld

PORT = os.environ["POSTGRES_PORT"]


def comparable(rows):
    """A multiset of rows in which equal numbers and dates are equal, whatever their type."""

    def plain(value):
        try:
            # The small addend keeps a double and a decimal on the same side of a tie.
            return None if value is None else round(decimal.Decimal(str(value)) + decimal.Decimal("1e-9"), 4)
        except decimal.InvalidOperation:
            return str(value)

    return collections.Counter(tuple(map(plain, row)) for row in rows)


class TopicReader:
    """Follows the committed records of a topic with librdkafka."""

    def __init__(self, topic):
        self.partitions = [TopicPartition(topic, index, 0) for index in topics()[topic].partitions]
        config = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False}
        self.consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "fetch.wait.max.ms": 50} | config)
        self.consumer.assign(self.partitions)

    def records(self):
        """Yields each record, and None at the end of a partition."""
        while True:
            record = self.consumer.poll(TIMEOUT_S)
            assert record is not None, "timed out waiting for a record"
            assert not record.error() or record.error().code() == KafkaError._PARTITION_EOF, record.error()
            yield None if record.error() else record


def published_states(view):
    """Yields the rows of a view that has caught up, after each step in its topic.

    A step's records share the first number of the header `__keld.order`. A transaction marker takes
    an offset, so consecutive offsets show that no commit falls into a step.
    """
    reader = TopicReader(view)
    steps = collections.defaultdict(list)
    unfinished = len(reader.partitions)
    for record in reader.records():
        if record is not None:
            order = dict(record.headers() or []).get("__keld.order")
            # CREATE writes the row that an aggregate has for no input, and gives it no number.
            assert order or record.offset() == 0, f"{view} has a record without a unit"
            steps[int(order.split(b".")[0]) if order else 0].append(record)
        elif (unfinished := unfinished - 1) == 0:
            break
    reader.consumer.close()

    rows = {}
    for unit in sorted(steps):
        records = sorted(steps[unit], key=lambda it: (it.partition(), it.offset()))
        for one, following in itertools.pairwise(records):
            is_next = one.partition() != following.partition() or one.offset() + 1 == following.offset()
            assert is_next, f"{view} has committed a part of unit {unit}"
        assert len({it.key() for it in records}) == len(records), f"{view} has an intermediate row in unit {unit}"
        for record in records:
            rows[record.key()] = record.value() and json.loads(record.value(), parse_float=decimal.Decimal)
        if unit:
            yield [row for row in rows.values() if row is not None]


class CapturedDatabase:
    """The database `name`, whose `tables` a pipe of that name captures. `schema` creates them."""

    def __init__(self, server, name, schema, tables, partitions):
        self.server = server
        self.name = name
        self.tables = {table: f"latest({name}.public.{table})" for table in tables}
        server.execute(f"create database {name}")
        self.connection = self.connect()
        self.execute(f"{schema}; create table ticks (id int primary key)")
        self.tick = 0

        for table in tables:
            create(f"{name}.public.{table}", partitions=partitions)
        create(f"{name}.public.ticks")
        self.ticks = TopicReader(f"{name}.public.ticks")
        captured = ",".join(f"public.{table}" for table in [*tables, "ticks"])
        settings = {"host": "127.0.0.1", "port": PORT, "user": "oracle", "database": name, "tables": captured}
        keld("pipe", "create", name, "-csource=postgres", *(f"-csource.{key}={it}" for key, it in settings.items()))
        self.await_source()

    def connect(self):
        return psycopg.connect(host="127.0.0.1", port=PORT, user="oracle", dbname=self.name, autocommit=True)

    def execute(self, statements):
        return self.connection.execute(statements, prepare=False)

    def await_source(self):
        """Waits until the topics have every transaction so far."""
        # A commit reaches the topics at different times, but all of them before the next commit.
        for _ in range(2):
            self.tick += 1
            self.execute(f"insert into ticks values ({self.tick})")
            next(it for it in self.ticks.records() if it and json.loads(it.key())["id"] == self.tick)

    def close(self):
        self.ticks.consumer.close()
        self.connection.close()
        keld("pipe", "delete", self.name, "--drop-slot")
        self.server.execute(f"drop database {self.name} with (force)")
        for deleted in admin.delete_topics([it for it in topics() if it.startswith(f"{self.name}.")]).values():
            deleted.result()
