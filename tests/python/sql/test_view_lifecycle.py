"""Views after ordinary later events: added partitions, other values, restarts and bad definitions."""

import stat
import subprocess
import time
import unittest
from pathlib import Path

from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
)
from support import (
    BOOTSTRAP,
    KELD,
    TIMEOUT_S,
    Server,
    admin,
    consume,
    create,
    error,
    eventually,
    flush,
    objects,
    output,
    producer,
    rows,
    send,
    topics,
    warnings,
)


def status(name: str) -> dict[str, object]:
    return next(view for view in objects("show views") if view["name"] == name)


def health() -> str:
    command = [KELD, "cluster", "health", "-b", BOOTSTRAP, "--json"]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S).stdout


def why(topic: str) -> str:
    command = [KELD, "why", topic, "--watch", "0", "-b", BOOTSTRAP]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S).stdout


def config(topic: str, name: str) -> str:
    (described,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return str(described.result()[name].value)


class ViewLifecycle(unittest.TestCase):
    server: Server

    @classmethod
    def setUpClass(cls):
        cls.server = Server("--failover-timeout", "6")
        cls.addClassCleanup(cls.server.close)

    def test_views_continue_when_their_inputs_grow(self):
        create("sold", [{"shop": "a"}], partitions=2)
        create("shops", partitions=2)
        send("shops", {"town": "Oslo"}, "a")
        flush()
        views = {
            "by_shop": "select shop, count(*) n from sold group by 1",
            "by_town": "select town, count(*) n from sold join latest(shops) s on shop = s._key group by 1",
        }
        for name, query in views.items():
            output(f"create materialized view {name} as {query}; wait for {name}")

        for topic, total in [("sold", 5), ("shops", 3)]:
            admin.create_partitions([NewPartitions(topic, total)])[topic].result()
            eventually("the partitions", lambda topic=topic, total=total: len(topics()[topic].partitions) == total)
        # The producer's cached metadata would refuse the new partitions.
        for topic in ["sold", "shops"]:
            producer.list_topics(topic)
        for partition in range(5):
            send("sold", {"shop": "a"}, partition=partition)
        send("shops", {"town": "Bergen"}, "a", partition=2)
        flush()
        self.assertEqual(rows("wait for by_shop; select * from by_shop"), [("a", 6)])
        self.assertEqual(rows("wait for by_town; select * from by_town"), [("Bergen", 6)])
        output("drop materialized view by_shop; drop materialized view by_town")

    def test_a_stream_waits_for_the_backfill_of_a_view_that_it_joins(self):
        create("people", partitions=2)
        for number in range(2000):
            send("people", {"id": number}, str(number))
        create("visits", [{"person": number * 20} for number in range(100)])
        output(
            "create materialized view known as select id, count(*) n from latest(people) group by id;"
            "create stream greeted as select person from visits join known on person = id; wait for greeted"
        )
        self.assertEqual(rows("select count(*) from greeted"), [(100,)])
        output("drop stream greeted; drop materialized view known")

    def test_a_view_that_is_dropped_while_it_starts_does_not_stall_the_server(self):
        create("brief", [{"n": 1}])
        for _ in range(5):
            # The replacement ends with a restart of the view.
            output(
                "create materialized view passing as select sum(n) total from brief;"
                "create or replace materialized view passing as select sum(n) total, count(*) n from brief;"
                "drop materialized view passing"
            )
        self.assertEqual(rows("create stream later as select n from brief; wait for later; select * from later"), [(1,)])
        output("drop stream later")

    def test_a_filter_copies_its_records(self):
        create("raw", [{"id": 1, "discount": None, "price": 1, "labels": {"a": 1}}])
        output("create stream copied as select * from raw where id is null or id > 1")
        later = b'{"id": 2, "discount": 5, "price": 1.5, "labels": {"b": 2}, "new": true}'
        send("raw", later, "k")
        send("raw", None, "k")
        flush()
        output("wait for copied")
        self.assertEqual([(it.key(), it.value()) for it in consume("copied", 2)], [(b"k", later), (b"k", None)])
        self.assertEqual(
            rows("select discount + 1, price, labels.b, new from copied where id = 2"), [(6, 1.5, 2, True)]
        )
        output("drop stream copied")

    def test_a_window_keeps_its_distinct_values_in_their_own_records(self):
        create("seen")
        past_ms = int(time.time() - 600) * 1000
        # 4.5 MB of values, of which some repeat and one is too long for a key of the state.
        for number in [*range(150), *range(10)]:
            send("seen", {"id": f"{number:030000}"}, timestamp=past_ms)
        for _ in range(2):
            send("seen", {"id": "x" * 70_000}, timestamp=past_ms)
        flush()
        query = "select window_start, count(distinct id) n from tumble(seen, _time, interval '1 minute') group by 1"
        output(f"create stream uniques with (idle_timeout = '1 second') as {query}")
        self.assertEqual(eventually("the window", lambda: rows("select n from uniques")), [(151,)])
        changelog = next(it for it in topics() if "uniques" in it and it.endswith("aggregate0-changelog"))
        self.assertEqual(rows(f'select max(length(_value)) < 100000 from "{changelog}"'), [(True,)])
        output("drop stream uniques")

    def test_readers_learn_that_a_view_is_incomplete_also_after_a_restart(self):
        create("paid", [{"total": 10}])
        output("create materialized view revenue with (bad_records = 'skip') as select sum(total) total from paid")
        output("create materialized view doubled as select total * 2 total from revenue; wait for doubled")
        eventually("a view without problems", lambda: "warning" not in warnings("select * from doubled"))
        eventually("the lag", lambda: "SQL view revenue has a lag of 0 offsets" in why("revenue"))

        send("paid", b"not JSON")
        flush()
        self.assertIn("view revenue is incomplete", warnings("wait for doubled; select * from doubled"))
        eventually("the count", lambda: status("revenue")["bad_records"] == 1)
        self.assertEqual(status("revenue")["state"], "incomplete")
        # SHOW VIEWS reads the committed counts, which reach the server's status a moment later.
        eventually("the health check", lambda: "SQL view revenue is incomplete" in health())
        self.assertIn("doubled depends on another view: SQL view revenue is incomplete", why("doubled"))
        self.assertIn("doubled depends on view revenue, whose state is incomplete", warnings("show views"))

        self.server.process.terminate()
        # Closing its standard input first would make it exit without handing over its views.
        self.server.process.wait(TIMEOUT_S)
        self.server.process.communicate()
        self.assertIn("no `keld sql --serve` process runs it", warnings("select * from revenue"))
        self.assertIn("SQL view revenue is out of date", health())
        eventually("the diagnosis", lambda: "SQL view revenue is out of date" in why("revenue"))
        create("waiting", [{"n": 1}] * 10_000)
        output("create stream behind as select n from waiting")
        eventually("the lag", lambda: "SQL view behind has a lag of 10000 offsets" in why("behind"))
        output("drop stream behind")
        self.server.start()
        self.assertEqual(
            eventually("the view", lambda: status("revenue")["servers"] and status("revenue"))["bad_records"], 1
        )
        with self.server.connect() as connection:
            notices = []
            connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            connection.execute("select * from revenue")
            self.assertIn("is incomplete", notices[0])
        (directory,) = Path(self.server.directory.name).iterdir()
        self.assertEqual(stat.S_IMODE(directory.stat().st_mode), 0o700)
        output("drop materialized view doubled; drop materialized view revenue")

    def test_a_stream_inherits_a_longer_retention_and_takes_topic_configs(self):
        week = ConfigEntry("log.retention.ms", "604800000", incremental_operation=AlterConfigOpType.SET)
        (broker,) = admin.list_topics(timeout=TIMEOUT_S).brokers
        resource = ConfigResource("broker", str(broker), incremental_configs=[week])
        admin.incremental_alter_configs([resource])[resource].result()

        for name, retention, options, expected in [
            ("forever", "-1", "", "-1"),
            ("year", "31536000000", "", "31536000000"),
            ("hour", "3600000", "", "604800000"),
            ("chosen", "-1", """with ("retention.ms" = '60000')""", "60000"),
        ]:
            create(f"kept_{name}", [{"n": 1}], config={"retention.ms": retention})
            output(f"create stream of_{name} {options} as select n from kept_{name}")
            self.assertEqual(config(f"of_{name}", "retention.ms"), expected)
            output(f"drop stream of_{name}")
        query = "select n from kept_hour"
        self.assertIn("retention.msec", error(f"""create stream no with ("retention.msec" = '1') as {query}"""))
        self.assertIn(
            "only compacted", error(f"""create materialized view no with ("retention.ms" = '1') as {query}""")
        )

    def test_an_invalid_definition_affects_only_its_own_name(self):
        create("plain", [{"n": 1}])
        output("create table declared (n int) with (topic = 'plain')")
        send("_keld_sql", {"topic": 5}, "broken")
        flush()
        self.assertEqual(
            rows("create stream after_it as select n from plain; wait for after_it; select * from after_it"), [(1,)]
        )
        self.assertIn("key broken in topic _keld_sql is invalid", warnings("show views"))
        self.assertIn("is invalid", error("select * from broken"))
        output("drop stream after_it")

    def test_truncate_deletes_the_rows_of_every_partition(self):
        def change(operation: str, lsn: int, partition: int, number: int | None = None) -> None:
            row = None if number is None else {"id": number}
            event = {"before": None, "after": row, "source": {"lsn": lsn}, "op": operation}
            send("stocked", event, row and str(number), partition=partition, timestamp=now_ms)

        # All events have one timestamp, so only their LSNs order the partitions.
        now_ms = int(time.time() * 1000)
        create("stocked", partitions=3)
        create("picked")
        for number in range(20):
            change("c", number, number % 3, number)
        flush()
        output("create table picked (id int)")
        output("create materialized view in_stock as select id from latest(stocked); wait for in_stock")
        output("create stream found as select id from picked join latest(stocked) using (id)")

        change("t", 100, 0)
        change("c", 101, 0, 3)
        change("c", 102, 1, 4)
        flush()
        output("wait for in_stock")
        # This row is older than the TRUNCATE, but is read after it.
        change("c", 99, 2, 50)
        flush()
        for number in [2, 3, 4, 50]:
            send("picked", {"id": number})
        flush()
        output("wait for in_stock; wait for found")
        for table in ["latest(stocked)", "in_stock", "found"]:
            self.assertEqual(rows(f"select id from {table} order by 1"), [(3,), (4,)], table)
        self.assertNotIn("incomplete", warnings("select * from in_stock, found"))
        output("drop materialized view in_stock; drop stream found")

    def test_a_view_fails_with_its_topics_and_tells_its_subscribers(self):
        for name in ["source", "output"]:
            create(f"for_{name}", [{"n": 1}])
            output(f"create materialized view lost_{name} as select sum(n) n from for_{name}; wait for lost_{name}")
        subscriber = self.enterContext(self.server.connect())
        notices = []
        subscriber.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        subscriber.pgconn.send_query(b"subscribe lost_source")

        admin.delete_topics(["lost_output"])["lost_output"].result()
        send("for_output", {"n": 2})
        admin.delete_topics(["for_source"])["for_source"].result()
        eventually("the deletion", lambda: "for_source" not in topics())
        create("for_source")
        subprocess.run([KELD, "produce", "for_source", "-b", BOOTSTRAP], input=b'{"n": 100}\n' * 3, check=True)

        for name in ["lost_source", "lost_output"]:
            self.assertIn("drop the view", eventually(name, lambda name=name: status(name)["error"]))
        self.assertEqual(rows("select n from lost_source"), [(1,)])

        def is_notified() -> bool:
            subscriber.pgconn.consume_input()
            # This parses the input, and so calls the handler.
            subscriber.pgconn.is_busy()
            return any("view lost_source has failed" in it for it in notices)

        eventually("the subscriber's warning", is_notified)
        subscriber.close()

    def test_a_late_record_of_a_session_counts_once(self):
        create("clicked", [{"who": "a"}])
        query = "select who, window_end, count(*) n from session(clicked, _time, interval '1 second', who) group by 1, 2"
        output(f"create stream stays with (grace = '1 second', idle_timeout = '1 second') as {query}")
        eventually("the session", lambda: rows("select n from stays"))
        send("clicked", {"who": "a"}, timestamp=int(time.time() - 7200) * 1000)
        flush()
        self.assertEqual(eventually("the late record", lambda: status("stays")["late"]), 1)
        output("drop stream stays")

    def test_rows_expire_from_a_view_with_keep(self):
        now_ms = int(time.time() * 1000)
        create("hits", partitions=2)
        send("hits", {"page": "home", "ms": 5})
        send("hits", {"page": "home", "ms": 90}, timestamp=now_ms - 700_000)
        flush()
        query = "select page, count(*) n, max(ms) slowest from hits group by 1"
        output(f"create materialized view recent with (keep = '10 minutes') as {query}; wait for recent")
        self.assertEqual(rows("select * from recent"), [("home", 1, 5)])

        def counts_rows_that_expire_soon() -> bool:
            for page in ["home", "help"]:
                send("hits", {"page": page, "ms": 70}, timestamp=int(time.time() * 1000) - 598_000)
            flush()
            return len(rows("wait for recent; select * from recent")) == 2

        eventually("the new rows", counts_rows_that_expire_soon)
        eventually("their expiry", lambda: rows("select * from recent") == [("home", 1, 5)])
        refused = "create materialized view no with (keep = '1 day') as select * from recent"
        self.assertIn("keep has no effect", error(refused))
        output("drop materialized view recent")

    def test_a_view_can_read_whole_numbers_as_doubles(self):
        create("priced", [{"total": 10}])
        query = "select sum(total) total from priced"
        self.assertIn("numbers must be", error(f"create materialized view takings with (numbers = 'x') as {query}"))
        output(f"create materialized view takings with (numbers = 'double') as {query}")
        send("priced", {"total": 19.5})
        flush()
        self.assertEqual(rows("wait for takings; select * from takings"), [(29.5,)])
        trim = [KELD, "topic", "trim", "priced", "-p", "0", "--to", "1", "--execute", "-b", BOOTSTRAP]
        subprocess.run(trim, check=True, capture_output=True)
        replace = "create or replace materialized view takings as select sum(total) total, count(*) n from priced"
        self.assertIn("priced no longer has its oldest records", error(replace))
        output("drop materialized view takings")
