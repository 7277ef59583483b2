"""Views after a pause, a migration, an erasure, a rename, an undelete and a restore."""

import os
import time
from pathlib import Path

from support import create, eventually, flush, send
from view_support import ViewTest, keld


def files_with(text, *directories):
    found = []
    for directory in directories:
        for parent, _, names in os.walk(directory):
            for path in (
                Path(parent, name) for name in names if not name.endswith("index")
            ):
                try:
                    found += [path] * (text in path.read_bytes())
                except FileNotFoundError:
                    continue
    return found


class ViewRepairs(ViewTest):
    def test_a_pause_never_counts_a_record_twice(self):
        for name in ["whole", "trimmed"]:
            create(name, [{"n": 100}, {"n": 200}])
            self.sql(
                f"create materialized view of_{name} as select sum(n) n from {name}"
            )
        self.sql("create stream copied as select n from whole")
        views = ["of_whole", "of_trimmed", "copied"]
        self.sql(*(f"wait for {view}" for view in views))

        self.stop_server()
        for view in views:
            self.expire_offsets(view)
        keld("topic", "trim", "trimmed", "-p", "0", "--to", "1", "--execute")
        send("whole", {"n": 1})
        flush()
        self.start_server()

        self.assertEqual(self.current("of_whole"), [(301,)])
        self.assertIn(
            "trimmed no longer has its oldest records", self.failure("of_trimmed")
        )
        self.assertIn("have expired", self.failure("copied"))
        self.assertEqual(self.sql("select n from of_trimmed"), [(300,)])
        self.sql(
            "alter materialized view of_trimmed rebuild", "alter stream copied rebuild"
        )
        self.assertEqual(self.current("of_trimmed"), [(200,)])
        self.assertEqual(self.current("copied"), [(1,), (100,), (200,)])

    def test_a_repeated_snapshot_replaces_rows_and_columns(self):
        def snapshot(number, rows):
            time_ms = start_ms + number
            for row in rows:
                headers = {"__keld.snapshot": str(time_ms)} if number else {}
                if number and row is not rows[-1]:
                    headers["__keld.snapshot.continues"] = "true"
                event = {"before": None, "after": row, "source": {}, "op": "r"}
                options = {
                    "partition": row["id"] % 2,
                    "timestamp": time_ms,
                    "headers": headers,
                }
                send("stock", event, str(row["id"]), **options)
            flush()

        start_ms = int(time.time() * 1000)
        create("stock", partitions=2)
        snapshot(0, [{"id": n, "n": 10} for n in range(8)])
        query = "select count(*) items, sum(n) n from latest(stock)"
        self.sql(f"create materialized view stocked as {query}", "wait for stocked")

        snapshot(1, [{"id": n, "n": 11} for n in range(2)])
        self.assertEqual(
            (self.current("stocked"), self.sql(query)), ([(2, 22)], [(2, 22)])
        )
        snapshot(2, [{"id": 1, "amount": 11}])
        self.assertIn(
            "column n of stock was renamed or dropped", self.failure("stocked")
        )
        self.assertEqual(self.sql("select * from stocked"), [(2, 22)])
        snapshot(3, [{"id": 1, "n": 12}])
        eventually(
            "the rebuild", lambda: self.sql("select * from stocked") == [(1, 12)]
        )

    def test_an_erasure_names_and_cleans_views_at_any_depth(self):
        create("orders")
        for key, address in [("anna", "7 Elm Street"), ("ben", "2 Oak Road")]:
            send("orders", {"address": address, "product": 1}, key)
        flush()
        self.sql(
            "create materialized view parcels as select address from latest(orders)",
            "create materialized view farthest as select max(address) address from parcels",
            "create stream labels as select address from orders",
            "wait for farthest",
            "wait for labels",
        )
        erase = ["topic", "erase", "orders", "--key", "anna"]
        preview = keld(*erase)
        self.assertIn("SQL view labels and its state: --clean-views=all", preview)

        self.assertIn("view:labels", keld(*erase, "--execute", check=False))
        for view in ["parcels", "farthest"]:
            self.assertEqual(self.current(view), [("2 Oak Road",)])

        self.assertIn("no copy is left", keld(*erase, "--execute", "--clean-views=all"))
        for view in ["parcels", "farthest", "labels"]:
            self.assertEqual(self.current(view), [("2 Oak Road",)])
        self.assertEqual(files_with(b"7 Elm Street", os.environ["LOG_DIR"]), [])
        eventually(
            "the local state",
            lambda: not files_with(b"Elm St", self.server.directory.name),
        )

    def test_an_erasure_reaches_the_views_that_no_longer_read_the_topic(self):
        create("members")
        send("members", {"name": "Anna Nowak"}, "anna")
        create("guests", [{"name": "Ben"}])
        flush()
        old, new = "select name from members", "select name from guests"
        self.sql(
            f"create materialized view replaced as {old}",
            f"create materialized view forgotten as {old}",
            f"create view names as {old}",
            "create table listed as select * from names",
            f"create table stateless as {old}",
            "drop table stateless",
            "wait for replaced",
            "wait for forgotten",
            f"create or replace materialized view replaced as {new}",
            f"create or replace view names as {new}",
            "alter materialized view listed rebuild",
            "drop materialized view forgotten",
        )

        keld("topic", "rename", "members", "people")
        report = keld("topic", "erase", "people", "--key", "anna", "--execute", "--clean-views=all", check=False)

        for view in ["forgotten", "stateless"]:
            self.assertRegex(report, f"the dropped SQL views [^\n]*{view}")
        self.assertNotIn("no copy is left", report)
        unrelated = keld("topic", "erase", "guests", "--key", "anna", "--no-strict")
        self.assertNotRegex(unrelated, "the dropped SQL views [^\n]*forgotten")
        for view in ["replaced", "listed"]:
            self.assertIn(f"SQL view {view} was rebuilt", report)
            self.assertNotIn("Nowak", keld("consume", view, "-o", "beginning", "-e"))
        for view in ["forgotten", "stateless"]:
            keld("topic", "delete", view, "--purge", "--if-exists")

    def test_views_follow_renames_and_an_undelete(self):
        create("first", [{"n": 1}, {"n": 2}])
        self.sql(
            "create materialized view numbers as select n from first",
            "create stream counted as select n from first",
            "wait for numbers",
            "wait for counted",
        )
        # The copy renumbers the remaining record, and no rebuild could bring back the other.
        keld("topic", "trim", "first", "-p", "0", "--to", "1", "--execute")
        steps = [
            ("second", ["rename first second --by-copy"]),
            ("third", ["rename second third --in-place"]),
            ("third", ["delete third", "undelete third"]),
        ]
        for number, (topic, commands) in enumerate(steps, 3):
            for command in commands:
                keld("topic", *command.split())
            keld("produce", topic, input=f'{{"n": {number}}}')
            for view in ["numbers", "counted"]:
                self.assertEqual(self.current(view), [(n + 1,) for n in range(number)])


class BeforeRestore(ViewTest):
    def test_views_are_backed_up(self):
        create("tiered", [{"n": 1}, {"n": 2}], config={"remote.storage.enable": "true"})
        create("untiered", [{"n": 1}, {"n": 2}])
        for topic in ["tiered", "untiered"]:
            query = f"select sum(n) n from {topic}"
            self.sql(
                f"create materialized view of_{topic} as {query}",
                f"wait for of_{topic}",
            )
        self.sql("create stream copied as select n from tiered", "wait for copied")
        self.stop_server()
        keld("restore", "--flush", "--allow-data-loss")


class AfterRestore(ViewTest):
    @classmethod
    def setUpClass(cls):
        keld("restore", "--take-over", "--allow-data-loss")
        super().setUpClass()

    def test_views_continue(self):
        for kind, view in ("materialized view", "of_untiered"), ("stream", "copied"):
            self.assertIn("restored from a backup", self.failure(view))
            self.sql(f"alter {kind} {view} set (lost_records = 'accept')")
        for topic in ["tiered", "untiered"]:
            send(topic, {"n": 4})
            flush()
            self.assertEqual(self.current(f"of_{topic}"), [(7,)])
            self.await_state(f"of_{topic}", "running")
        self.assertEqual(self.current("copied"), [(4,)])
