"""Retention and compaction take nothing that a view needs or has just written.

A control topic with the same configs and no view shows that the broker has applied them.
"""

import time

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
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


def count(topic: str) -> int:
    return rows(f"select count(*) from {topic}")[0][0]


def configure(topic: str, configs: dict[str, str]) -> None:
    entries = [ConfigEntry(*it, incremental_operation=AlterConfigOpType.SET) for it in configs.items()]
    resource = ConfigResource("topic", topic, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


def await_retention(control: str) -> None:
    create(control, config={"retention.ms": str(DAY_MS)})
    send(control, {"n": 1}, timestamp=days_ago(2))
    flush()
    eventually("a round of retention", lambda: count(control) == 0)


class ViewRetention(ViewTest):
    def test_a_backfill_is_kept_from_when_it_is_written(self) -> None:
        create("history", partitions=2, config={"retention.ms": "-1"})
        for day in range(400, 300, -10):
            send("history", {"day": day}, key=str(day), timestamp=days_ago(day))
        flush()
        options = f"""with ("retention.ms" = '{DAY_MS}')"""
        self.sql(f"create stream copied {options} as select day from history", "wait for copied")

        await_retention("history_control")
        self.assertEqual(count("copied"), 10)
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
            send(topic, {"n": 2}, key="bob")
        flush()
        configure("sales", {"retention.ms": str(DAY_MS)})
        for topic in ["people", "people_control"]:
            configure(topic, {"delete.retention.ms": "1", "max.compaction.lag.ms": "100", "segment.ms": "100"})
        await_retention("sales_control")
        eventually("the tombstone's removal", lambda: consume("people_control", 1)[0].key() == b"bob")
        self.assertEqual(rows("select count(*) from people where _key = 'ann' and n = 1"), [(0,)])

        self.start_server()
        self.assertEqual(self.current("total"), [(3,)])
        self.sql("wait for passed")
        passed = [(it.key(), it.value() is None) for it in consume("passed", 3)]
        self.assertEqual(passed, [(b"ann", False), (b"ann", True), (b"bob", False)])
        eventually("the deletion of the read records", lambda: count("sales") == 0)
        self.sql("drop materialized view total", "drop stream passed")

    def test_the_counts_of_a_killed_server_stay(self) -> None:
        create("readings", [{"n": 1}], partitions=2)
        self.sql("create stream checked as select n from readings", "wait for checked")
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
