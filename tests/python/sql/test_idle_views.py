"""Idle views share their connections, and continue with their next record."""

import os
import time
import unittest
from pathlib import Path

from confluent_kafka.admin import NewPartitions
from support import Server, admin, create, eventually, flush, producer, send, topics

KINDS = [
    "stream {name} as select n from {topic}",
    "materialized view {name} as select sum(n) n from {topic}",
    """stream {name} with (idle_timeout = '1 second', grace = '1 second') as
        select sum(n) n from tumble({topic}, _time, interval '1 second') group by window_start""",
]

# The server itself has about 20, and each busy thread of a view at least 5 more.
IDLE_DESCRIPTORS_MAX = 34


def members():
    """The member IDs of the views' groups."""
    groups = [it.group_id for it in admin.list_consumer_groups().result().valid if it.group_id.startswith("_keld-sql-")]
    described = admin.describe_consumer_groups(groups).values()
    return sorted(member.member_id for group in described for member in group.result().members)


class Fixture(unittest.TestCase):
    def start(self, prefix, *arguments):
        self.server = Server(*arguments)
        self.addCleanup(self.server.close)
        self.connection = self.enterContext(self.server.connect())
        self.views = [f"{prefix}{number}" for number in range(len(KINDS))]
        for name, kind in zip(self.views, KINDS, strict=True):
            create(f"to_{name}", [{"n": 1}], partitions=2)
            self.connection.execute("create " + kind.format(name=name, topic=f"to_{name}"))

    def await_totals(self, expected):
        for name in self.views:
            query = f"select sum(n) from {name}"
            eventually(name, lambda query=query: self.connection.execute(query).fetchall() == [(expected,)])

    def await_closed_connections(self):
        descriptors = Path(f"/proc/{self.server.process.pid}/fd")
        eventually("closed connections", lambda: len(os.listdir(descriptors)) < IDLE_DESCRIPTORS_MAX)


class IdleViews(Fixture):
    def test_idle_views_stay_in_their_groups_without_connections(self):
        self.start("idle", "--threads", "2")
        self.await_totals(1)
        self.await_closed_connections()
        before = members()
        self.assertEqual(len(before), 2 * len(KINDS))

        # This window closes only after its view has become idle again, and no record wakes it.
        later_ms = int(time.time() * 1000) + 12_000
        for name in self.views:
            send(f"to_{name}", {"n": 2}, partition=0, timestamp=later_ms)
        flush()
        self.await_totals(3)
        self.assertEqual(members(), before)

        topic = f"to_{self.views[1]}"
        admin.create_partitions([NewPartitions(topic, 3)])[topic].result()
        eventually("the partition", lambda: len(topics()[topic].partitions) == 3)
        # The producer's cached metadata would refuse the new partition.
        producer.list_topics(topic)
        send(topic, {"n": 4}, partition=2)
        flush()
        found = self.connection.execute(f"wait for {self.views[1]}").execute(f"select n from {self.views[1]}")
        self.assertEqual(found.fetchall(), [(7,)])


class SuspendedViews(Fixture):
    def test_suspended_views_leave_their_groups_and_lose_no_row(self):
        self.start("suspended", "--suspend-after", "1")
        self.await_totals(1)
        eventually("the suspension", lambda: not members())
        self.await_closed_connections()
        for name in self.views:
            self.connection.execute(f"wait for {name}")
        self.assertEqual({row[2] for row in self.connection.execute("show views")}, {"running"})

        # A suspended view's watermark does not advance, so a slow test cannot make the record late.
        for name in self.views:
            send(f"to_{name}", {"n": 2})
        flush()
        self.await_totals(3)
        eventually("the suspension", lambda: not members())
