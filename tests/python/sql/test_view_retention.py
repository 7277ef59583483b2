"""Retention and compaction take nothing that a view needs or has just written.

A control topic with the same configs and no view shows that the broker has applied them.
"""

import time

from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    OffsetSpec,
)
from support import (
    admin,
    consume,
    create,
    eventually,
    flush,
    objects,
    rows,
    send,
    warnings,
)
from view_support import ViewTest

DAY_MS = 86_400_000


def days_ago(days: int) -> int:
    return int(time.time() * 1000) - days * DAY_MS


def start_offset(topic: str) -> int:
    (listed,) = admin.list_offsets({TopicPartition(topic, 0): OffsetSpec.earliest()}).values()
    return listed.result().offset


def has_lost_its_tombstone() -> bool:
    """Only a compaction with new records removes a tombstone."""
    for topic in ["people", "people_control"]:
        send(topic, {"n": 2}, key="bob")
    flush()
    held, control = (consume(topic, 1)[0] for topic in ["people", "people_control"])
    return held.offset() > 0 and control.key() == b"bob"


def configure(topic: str, configs: dict[str, str]) -> None:
    entries = [ConfigEntry(*it, incremental_operation=AlterConfigOpType.SET) for it in configs.items()]
    resource = ConfigResource("topic", topic, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


def await_retention(control: str) -> None:
    create(control, config={"retention.ms": str(DAY_MS)})
    send(control, {"n": 1}, timestamp=days_ago(2))
    flush()
    eventually("a round of retention", lambda: start_offset(control) == 1)


class ViewRetention(ViewTest):
    def test_a_backfill_is_kept_from_when_it_is_written(self) -> None:
        create("history", partitions=2, config={"retention.ms": "-1"})
        for day in range(400, 300, -10):
            send("history", {"day": day}, key=str(day), timestamp=days_ago(day))
        flush()
        options = f"""with ("retention.ms" = '{DAY_MS}')"""
        self.sql(f"create stream copied {options} as select day from history", "wait for copied")

        await_retention("history_control")
        self.assertEqual(rows("select count(*) from copied"), [(10,)])
        self.assertTrue(all(it.timestamp()[1] < days_ago(300) for it in consume("copied", 10)))
        self.sql("drop stream copied")

    def test_retention_and_compaction_wait_for_stopped_views(self) -> None:
        create("sales", config={"retention.ms": "-1"})
        send("sales", {"n": 1}, timestamp=days_ago(3))
        for topic in ["people", "people_control"]:
            create(topic, config={"cleanup.policy": "compact"})
            send(topic, {"n": 1}, key="ann")
        flush()
        self.sql(
            "create materialized view total as select sum(n) n from sales",
            "create stream passed as select * from people",
            "wait for total",
            "wait for passed",
        )
        self.stop_server()

        send("sales", {"n": 2}, timestamp=days_ago(3))
        for topic in ["people", "people_control"]:
            send(topic, None, key="ann")
        flush()
        configure("sales", {"retention.ms": str(DAY_MS)})
        for topic in ["people", "people_control"]:
            configure(topic, {"delete.retention.ms": "1", "max.compaction.lag.ms": "100", "segment.ms": "100"})
        await_retention("sales_control")
        eventually("the tombstone's removal", has_lost_its_tombstone)

        self.start_server()
        self.assertEqual(self.current("total"), [(3,)])
        self.sql("wait for passed")
        passed = [(it.key(), it.value() is None) for it in consume("passed", 3)]
        self.assertEqual(passed, [(b"ann", False), (b"ann", True), (b"bob", False)])
        eventually("the deletion of the read records", lambda: start_offset("sales") == 2)
        self.sql("drop materialized view total", "drop stream passed")

    def test_the_counts_of_a_killed_server_stay(self) -> None:
        create("readings", [{"n": 1}], partitions=2)
        self.sql("create stream checked with (bad_records = 'skip') as select n from readings", "wait for checked")
        for expected in [2, 4]:
            for partition in range(2):
                send("readings", b"{", partition=partition)
            flush()
            self.sql("wait for checked")
            self.connection.close()
            self.server.kill()

            (status,) = (it for it in objects("show views") if it["name"] == "checked")
            self.assertEqual(status["bad_records"], expected)
            self.assertIn("view checked is incomplete", warnings("select * from checked"))
            self.start_server()
        self.await_state("checked", "incomplete")
        self.sql("drop stream checked")
