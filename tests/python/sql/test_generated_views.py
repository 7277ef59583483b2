"""Generated views equal their queries while their inputs grow, change their schemas and are truncated."""

import os
import time
import unittest

from confluent_kafka.admin import NewPartitions
from support import (
    Server,
    admin,
    assert_same_rows,
    create,
    eventually,
    flush,
    producer,
    seeded,
    send,
    topics,
)

# Each round generates new topics and views from the printed seed.
ROUNDS = int(os.environ.get("KELD_SQL_ROUNDS", "2"))

CONDITIONS = ["true", "n > 2", "shop <> 'a' or n is null", "length(note) < 100"]
AGGREGATES = ["count(*)", "sum(n)", "avg(n)", "min(n)", "max(shop)", "count(distinct n)", "sum(length(note))"]


def generate(random, events, stock):
    """A query of a topic, of a change-data-capture table or of their join."""
    source = random.choice(
        [
            events,
            f"latest({stock})",
            f"tumble({events}, _time, interval '1 hour')",
            f"(select e.id, s.shop, e.n, s.note from {events} e left join latest({stock}) s on e.n = s.id) j",
        ]
    )
    rows = f"{source} where {random.choice(CONDITIONS)}"
    key = "window_start" if source.startswith("tumble") else "shop"
    calls = ", ".join(f"{call} c{index}" for index, call in enumerate(random.sample(AGGREGATES, 3)))
    numbered = f"select id, n, row_number() over (partition by {key} order by n, id) place from {rows}"
    return random.choice(
        [
            f"select id, shop, length(note) size from {rows}",
            f"select {key}, {calls} from {rows} group by 1",
            f"select {calls} from {rows}",
            f"select * from ({numbered}) where place <= 2",
        ]
    )


class Inputs:
    """A topic of events and a table's change events, with the things that can happen to them."""

    def __init__(self, random, number):
        self.random = random
        self.events = f"events{number}"
        self.stock = f"stock{number}"
        self.partitions = 2
        self.sequence = 0
        self.fields = ["shop", "n", "note"]
        self.now_ms = int(time.time() * 1000)
        for topic in [self.events, self.stock]:
            create(topic, partitions=self.partitions)

    def change(self, operation, row, key):
        self.sequence += 1
        event = {"before": None, "after": row, "source": {"lsn": self.sequence}, "op": operation}
        partition = self.random.randrange(self.partitions)
        send(self.stock, event, key, partition=partition, timestamp=self.now_ms + self.sequence)

    def write(self, count=20, note="short", age_ms=0):
        for _ in range(count):
            values = {"shop": self.random.choice(["a", "b", None]), "n": self.random.choice([None, *range(8)])}
            row = {field: (values | {"note": note}).get(field, [1]) for field in self.fields}
            key = self.random.randrange(8)
            if self.random.random() < 0.2:
                self.change("d", None, str(key))
            else:
                # A view stops if its table loses a column, so the table's is only emptied.
                self.change("u", dict.fromkeys(["shop", "n"]) | row | {"id": key}, str(key))
            partition = self.random.randrange(self.partitions)
            send(self.events, row | {"id": self.sequence}, partition=partition, timestamp=self.now_ms - age_ms)
        flush()

    def add_partitions(self):
        self.partitions += 1
        for topic in [self.events, self.stock]:
            admin.create_partitions([NewPartitions(topic, self.partitions)])[topic].result()
            eventually("the partition", lambda topic=topic: len(topics()[topic].partitions) == self.partitions)
            # The producer's cached metadata would refuse the new partition.
            producer.list_topics(topic)

    def evolve_schema(self):
        self.fields.remove(self.random.choice(["shop", "n"]))
        self.fields.append("added")

    def truncate(self):
        self.change("t", None, None)

    def send_large_records(self):
        self.write(count=2, note="x" * 300_000)

    def send_late_records(self):
        self.write(count=5, age_ms=86_400_000)


class GeneratedViews(unittest.TestCase):
    def test_views_equal_their_queries_after_later_events(self):
        random = seeded()
        server = Server("--failover-timeout", "6")
        self.addCleanup(server.close)
        connection = self.enterContext(server.connect(options="-c statement_timeout=300000"))

        for number in range(ROUNDS):
            inputs = Inputs(random, number)
            inputs.change("c", {"id": 0, "shop": "a", "n": 0, "note": ""}, "0")
            inputs.write()
            columns = "(id int, shop text, n int, note text)"
            for topic in [inputs.events, inputs.stock]:
                connection.execute(f"create table {topic} {columns}")
            views = {f"view{number}_{index}": generate(random, inputs.events, inputs.stock) for index in range(3)}
            for name, query in views.items():
                connection.execute(f"create materialized view {name} as {query}")

            events = [
                inputs.add_partitions,
                inputs.evolve_schema,
                inputs.truncate,
                inputs.send_large_records,
                inputs.send_late_records,
            ]
            random.shuffle(events)
            for event in events:
                connection.execute(f"wait for {random.choice(list(views))}")
                event()
                inputs.write(count=8)

            for name, query in views.items():
                connection.execute(f"wait for {name}")
                actual = connection.execute(f"select * from {name}").fetchall()
                assert_same_rows(actual, connection.execute(query).fetchall(), query)
                connection.execute(f"drop materialized view {name}")
