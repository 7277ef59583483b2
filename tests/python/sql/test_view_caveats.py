"""A view that differs from its source database does not say `running`, and says why."""

import json
import os

from support import create, error, eventually, flush, run, send, topics, warnings
from test_dialect import start_postgres
from view_support import ViewTest, keld

PORT = os.environ["POSTGRES_PORT"]
TABLES = ["trimmed", "moved", "oversized", "dropped", "renamed", "keyless", "widened", "delayed", "migrated"]


class ViewCaveats(ViewTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.postgres = start_postgres(cls, "127.0.0.1", PORT)
        for table in TABLES:
            cls.postgres.execute(
                f"create table {table} (id int primary key, body text);"
                f"alter table {table} alter body set storage external;"
                f"insert into {table} values (1, repeat('x', 5000)), (2, 'y')"
            )
        settings = [
            "host=127.0.0.1",
            f"port={PORT}",
            "user=oracle",
            "database=postgres",
        ]
        keld(
            "pipe",
            "create",
            "shop",
            "-csource=postgres",
            *(f"-csource.{it}" for it in settings),
        )

    def await_row(self, table, key):
        topic = f"shop.public.{table}"
        query = f"""select 1 from {topic} where _key = '{{"id":{key}}}'"""
        eventually(
            f"row {key} of {table}", lambda: topic in topics() and self.sql(query)
        )

    def create(self, view, table, options="", value="length(body)"):
        query = f"select sum({value}) n from latest(shop.public.{table})"
        self.sql(
            f"create or replace materialized view {view} {options} as {query}",
            f"wait for {view}",
        )

    def assert_right(self, view, expected):
        def is_running():
            self.sql(f"refresh materialized view {view}")
            return self.status(view)["state"] == "running"

        eventually(f"{view} to run", is_running)
        self.assertEqual(self.current(view), [(expected,)])

    def await_snapshot(self, table):
        keld("pipe", "resync", table)
        eventually("the snapshot", lambda: run(f"select * from latest(shop.public.{table})").returncode == 0)

    def test_a_trim_refuses_later_readers_until_a_resync(self):
        self.await_row("trimmed", 2)
        self.create("earlier", "trimmed")
        self.create("manual", "trimmed", "with (refresh = 'manual')")
        keld("topic", "trim", "shop.public.trimmed", "--to", "latest", "--execute")
        self.postgres.execute("insert into trimmed values (3, 'z')")
        self.await_row("trimmed", 3)

        self.assert_right("earlier", 5002)
        query = "select id from latest(shop.public.trimmed)"
        for statement in query, f"create materialized view later as {query}", "refresh materialized view manual":
            self.assertIn("keld pipe resync", error(statement))

        self.await_snapshot("trimmed")
        self.create("earlier", "trimmed")
        self.create("later", "trimmed")
        for view in ["earlier", "later", "manual"]:
            self.assert_right(view, 5002)

    def test_a_key_update_affects_only_the_views_that_read_the_large_value(self):
        self.await_row("moved", 2)
        for kind, options in [("now", ""), ("asked", "with (refresh = 'manual')")]:
            self.create(f"sizes_{kind}", "moved", options)
            self.create(f"ids_{kind}", "moved", options, "id")
        create("visits")
        self.sql(
            "create table visits (id bigint)",
            "create stream shown as select body from visits join latest(shop.public.moved) using (id)",
        )
        self.postgres.execute("update moved set id = 10 where id = 1")
        self.await_row("moved", 10)
        send("visits", {"id": 10})
        flush()
        self.assertIn("REPLICA IDENTITY FULL", error("refresh materialized view sizes_asked"))
        for view in ["sizes_now", "shown"]:
            self.assertIn("REPLICA IDENTITY FULL", self.failure(view))
        for view in ["ids_now", "ids_asked"]:
            self.assert_right(view, 12)

        self.await_snapshot("moved")
        for view in ["sizes_now", "shown"]:
            self.await_state(view, "running")
        self.assertEqual(self.current("shown"), [("x" * 5000,)])
        for view in ["sizes_now", "sizes_asked"]:
            self.assert_right(view, 5001)

    def test_views_have_the_state_of_their_source(self):
        for table in ["oversized", "dropped", "renamed"]:
            self.await_row(table, 2)
            self.create(f"of_{table}", table)
        self.sql("create materialized view second as select n from of_renamed")

        keld("pipe", "pause", "shop")
        self.await_state("of_renamed", "waiting", "is paused")
        self.await_state("second", "waiting")
        self.assertIn("of_renamed is waiting", keld("cluster", "health", check=False))
        keld("pipe", "resume", "shop")
        self.assert_right("second", 5001)

        self.postgres.execute(
            "update oversized set body = repeat('z', 17000000) where id = 1; drop table dropped"
        )
        self.await_state("of_oversized", "waiting", "reports the table as failed")
        self.await_state("of_dropped", "waiting", "dropped")

        keld("topic", "rename", "shop.public.renamed", "elsewhere", "--no-strict")
        self.await_state("of_renamed", "waiting", "was renamed to elsewhere")
        self.postgres.execute("insert into renamed values (3, 'z')")
        self.await_row("renamed", 3)
        replace = "create or replace materialized view of_renamed as select sum(length(body)) n from latest({})".format
        self.assertIn("was recreated", error(replace("shop.public.renamed")))
        keld("pipe", "resync", "renamed")
        eventually("the snapshot", lambda: run(replace("shop.public.renamed")).returncode == 0)
        self.assert_right("second", 5002)

    def test_a_table_without_a_key_stops_its_view_until_it_has_one_again(self):
        self.await_row("keyless", 2)
        self.create("of_keyless", "keyless")
        self.postgres.execute("alter table keyless drop constraint keyless_pkey")
        self.postgres.execute("insert into keyless values (3, 'z')")
        self.assertIn("has no key", self.failure("of_keyless"))

        self.postgres.execute("alter table keyless add primary key (id)")
        keld("pipe", "resync", "keyless")
        self.await_state("of_keyless", "running")
        self.assert_right("of_keyless", 5002)

    def test_a_refresh_beside_a_paused_pipe_stays_incomplete(self):
        self.await_row("delayed", 2)
        self.create("of_delayed", "delayed", "with (refresh = 'manual')")
        keld("pipe", "pause", "shop")
        self.postgres.execute("insert into delayed values (3, 'z')")
        self.sql("refresh materialized view of_delayed")
        keld("pipe", "resume", "shop")
        self.await_row("delayed", 3)

        self.await_state("of_delayed", "incomplete", "is paused")
        self.assert_right("of_delayed", 5002)

    def test_a_renamed_column_stops_the_readers_of_its_events(self):
        self.await_row("migrated", 2)
        events = "from shop.public.migrated"
        self.sql(
            f"create stream bodies as select after.body as body {events}",
            f"create stream event_ids as select after.id as id {events}",
            f"create materialized view filled as select count(after.body) n {events}",
            "wait for bodies",
        )
        self.postgres.execute("alter table migrated rename body to note; insert into migrated values (3, 'z')")
        for view in ["bodies", "filled"]:
            self.assertIn("column body of shop.public.migrated was renamed or dropped", self.failure(view))
        self.sql("wait for event_ids")
        self.await_state("event_ids", "running")

        self.assertEqual(self.sql("select count(*) from bodies where body is null"), [(0,)])
        self.sql(f"create or replace stream bodies as select coalesce(after.note, after.body) as body {events}")
        self.assertIn(("z",), self.current("bodies"))

    def test_a_wider_integer_changes_a_quotient(self):
        self.await_row("widened", 2)
        query = "select sum(id) / count(*) mean from latest(shop.public.widened)"
        self.sql(f"create materialized view means as {query}")
        self.assertEqual(self.current("means"), [(1,)])
        self.assertIn("SET postgres_types = on", warnings("set postgres_types = off; show create means"))

        self.postgres.execute("alter table widened alter id type bigint; update widened set body = 'z' where id = 2")
        self.assertIn("column id of", self.failure("means"))
        self.sql("alter materialized view means rebuild")
        self.assertEqual(self.current("means"), [(1.5,)])

    def test_a_released_view_that_later_rules_refuse_says_that_it_is_unchecked(self):
        create("flags", [{"n": 1}])
        self.sql("create stream unchecked as select n from flags", "wait for unchecked")
        [(text,)] = self.sql("select _value from latest(_keld_sql) where _key = 'unchecked'")
        stored = json.loads(text)
        query = "select n from (select n, _value->'a' as a from flags) where a = 'null'::jsonb"
        stored["view"].update(layout="v3", built_ms=0, query=query)
        send("_keld_sql", stored, "unchecked")
        flush()
        self.await_state("unchecked", "incomplete", "it is unknown whether")
        self.sql("drop stream unchecked")
