"""Views that are refreshed instead of maintained, and the statements on definitions."""

import psycopg
from support import create, eventually, flush, send, topics, warnings
from view_support import ViewTest


class ScheduledViews(ViewTest):
    def test_a_refusal_prints_the_statement_that_works(self):
        create("sold", [{"shop": "ab"[n % 2], "n": n % 3} for n in range(8)])
        self.sql("create view positive as select * from sold where n > 0")
        for query in [
            "select shop, rank() over (order by n) place from sold",
            "select n from positive where n > (select avg(n) from sold) order by n limit 2",
            "select shop, sum(n) n from sold where _time < now() group by rollup (shop)",
        ]:
            with self.assertRaises(psycopg.NotSupportedError) as refusal:
                self.sql(f"create materialized view report as {query}")
            statement = refusal.exception.diag.message_hint.splitlines()[-1]
            self.assertCountEqual(
                self.sql(statement, "select * from report"), self.sql(query)
            )
            self.assertEqual(self.sql("show create report"), [("report", statement)])
            self.sql("drop materialized view report")

    def test_a_refresh_writes_only_the_changed_rows(self):
        create("scores", [{"n": 5}, {"n": 3}, {"n": 3}])
        query = "select n from scores order by n desc limit 3"
        self.sql(
            f"create materialized view best with (refresh = 'manual') as {query}",
            "create materialized view best_sum as select sum(n) n from best",
            "create table best_records (n bigint) with (topic = 'best')",
        )
        send("scores", {"n": 9})
        flush()
        self.assertEqual(self.current("best"), [(3,), (3,), (5,)])
        created = self.status("best")["watermark"]
        self.assertIn(created, [row[-2] for row in self.sql("show views extended")])

        self.sql(
            "refresh materialized view best",
            "refresh materialized view concurrently best",
        )
        self.assertEqual(self.current("best_sum"), [(17,)])
        self.assertCountEqual(
            self.sql("select n from best_records where _offset > 2"), [(9,), (None,)]
        )
        self.assertGreater(self.status("best")["watermark"], created)

        self.sql(
            f"create or replace materialized view best with (refresh = '1 second') as {query}"
        )
        send("scores", {"n": 7})
        flush()
        eventually("a refresh", lambda: self.current("best_sum") == [(21,)])
        send("scores", {"n": "many"})
        flush()
        self.assertIn("topic scores, partition 0, offset 5", self.failure("best"))
        self.assertEqual(self.status("best_sum")["state"], "waiting")

        self.sql(
            "create view shown as select * from best_sum",
            "drop materialized view best cascade",
        )
        self.assertFalse(
            {"best", "best_sum", "shown"}
            & {name for name, _ in self.sql("show tables")}
        )
        eventually(
            "the deletion", lambda: not any("-best" in topic for topic in topics())
        )

    def test_the_first_rows_wait_for_a_new_input_view(self):
        create("clicks", [{"n": n} for n in range(50)])
        self.sql(
            "create materialized view by_number as select n, count(*) clicks from clicks group by n",
            "create table number_count as select count(*) n from by_number",
        )
        self.assertEqual(self.sql("select n from number_count"), [(50,)])

    def test_a_stored_interval_is_compared_as_an_interval(self):
        create("trips", [{"days": 4}, {"days": 9}, {"days": 37}])
        self.sql("create table durations as select (days || ' days')::interval took from trips")
        self.assertEqual(self.sql("select count(*) from durations where took > '5 days'"), [(2,)])

        query = "select min(took) shortest, max(took) longest from durations"
        self.sql(f"create materialized view extremes as {query}")
        for rows in [self.sql(query), self.sql(f"{query} having max(took) > '5 days'"), self.current("extremes")]:
            self.assertEqual(rows, [("4 days", "37 days")])
        self.assertEqual(self.sql("select max(took) over () from durations"), [("37 days",)] * 3)
        ranks = "select took, rank() over (order by took) as place from durations order by place"
        self.assertEqual(self.sql(ranks), [("4 days", 1), ("9 days", 2), ("37 days", 3)])
        self.assertIn("ordered as text", warnings(f"set postgres_types = off; {ranks}"))

    def test_show_create_repeats_a_declaration(self):
        create("typed")
        columns = '"Id" int, price decimal(6, 2), tags text[], "to" struct<zip int>'
        self.sql(f"create table parcel ({columns}) with (topic = 'typed')")
        described = self.sql("describe parcel")
        ((_, statement),) = self.sql("show create table parcel")
        self.assertEqual(
            self.sql("drop table parcel", statement, "describe parcel"), described
        )

    def test_unsupported_clauses_are_named(self):
        for statement, cause in [
            ("create materialized view no (n) as select 1", "list of column names"),
            ("create view no (n) as select 1", "list of column names"),
            ("create materialized view no as select 1 n with no data", "WITH NO DATA is not supported"),
            ("create table no as select 1 n with data", "WITH DATA is not supported"),
            ("refresh materialized view no with no data", "WITH NO DATA is not supported"),
        ]:
            with self.assertRaisesRegex(psycopg.errors.FeatureNotSupported, cause):
                self.sql(statement)

    def test_invalid_schedules_are_refused(self):
        for options, cause in [
            ("refresh = '5'", "refresh must be"),
            ("refresh = '1 millisecond'", "refresh must be"),
            ("refresh = 'manual', keep = '1 day'", "keep has no effect"),
        ]:
            with self.assertRaisesRegex(psycopg.Error, cause):
                self.sql(f"create materialized view no with ({options}) as select 1 n")
