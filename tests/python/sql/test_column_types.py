"""Records that contradict the types of a sample."""

import unittest
from decimal import Decimal

import psycopg
from support import (
    NEW_YEAR_MS,
    create,
    error,
    eventually,
    flush,
    objects,
    output,
    rows,
    send,
)
from view_support import ViewTest, keld

# The sample has the first and the last 1,000 records.
UNSAMPLED = 1050
COUNT = 2100


def create_around(topic: str, usual: object, *rare: object) -> None:
    """Creates a topic whose sample has only `usual`."""
    create(topic, [usual] * UNSAMPLED + list(rare) + [usual] * (COUNT - UNSAMPLED))


def append(topic: str, *values: object, **options: object) -> None:
    for value in values:
        send(topic, value, **options)
    flush()


def csv(query: str) -> list[str]:
    return output(query, "-o", "csv").replace('"', "").splitlines()[1:]


class Queries(unittest.TestCase):
    def test_fractions_are_exact(self):
        create("cents", [b'{"a":0.1,"long":12345678901234567.89}', b'{"a":0.2,"long":0.01}'])
        self.assertEqual(csv("select sum(a), sum(long) from cents"), ["0.3,12345678901234567.90"])
        self.assertEqual(rows("select median(a), count(*) filter (where a = 0.1) from cents"), [(0.15, 1)])
        self.assertEqual(rows("set postgres_types = off; select sum(a) from cents"), [(0.1 + 0.2,)])

    def test_a_value_outside_the_sample_widens_its_column(self):
        usual = {"n": 1, "cents": 0.5, "day": "2026-01-01", "none": None, "o": {"list": [1]}}
        rare = {"n": 19.5, "cents": 0.125, "day": "2026-01-01T10:00:00Z", "none": 9, "o": {"list": [2.5]}}
        create_around("rare_values", usual, rare, {"n": 10**20, "none": 10})
        query = "select sum(n), min(cents), max(day), max(none), max(o.list[1]) from rare_values"
        self.assertEqual(csv(query), [f"{10**20 + COUNT + 19}.5,0.125,2026-01-01T10:00:00Z,10,2.5"])

    def test_a_wildcard_has_the_fields_outside_the_sample(self):
        create_around("rare_fields", {"n": 1, "o": {"a": 1}}, {"n": "one", "o": {"b": 2}, "rare": True})
        found = objects("select * from rare_fields")
        self.assertEqual(len(found), COUNT + 1)
        self.assertEqual(found[UNSAMPLED], {"n": "one", "o": {"a": None, "b": 2}, "rare": True})

        self.assertIn(f"offset {UNSAMPLED}: field n", error("select sum(n) from rare_fields"))
        self.assertIn("has no order", error("select max(n) from rare_fields"))
        self.assertEqual(rows("select sum(n) from rare_fields", "--skip-bad-records"), [(COUNT,)])

    def test_a_long_result_fails_rather_than_omit_a_field(self):
        wide = {"pad": "x" * 30_000}
        create("wide", [wide] * 1100 + [{"rare": 1}] + [{"pad": ""}] * 1100)
        self.assertIn("field rare was not in the sample", error("select * from wide", "--json"))
        self.assertEqual(objects("select * from wide order by _partition, _offset offset 1100")[0]["rare"], 1)

    def test_numbers_are_never_ordered_as_text(self):
        create("quoted", [{"n": 9, "o": {"n": 9}}, {"n": "10.000000000001", "o": {"n": "n/a"}}])
        self.assertEqual(csv("select max(n) from quoted"), ["10.000000000001"])
        self.assertIn("try_cast(o.n as numeric)", error("select n from quoted order by o.n"))
        self.assertEqual(rows("select max(try_cast(o.n as numeric)), min(o.n::text) from quoted"), [(9, "9")])

    def test_seconds_are_not_read_as_milliseconds(self):
        create("stamps", [{"at": NEW_YEAR_MS}, {"at": NEW_YEAR_MS // 1000}])
        output("create table stamps (at timestamptz)")
        self.assertEqual(rows("select at from stamps where _offset = 0"), [("2026-01-01T00:00:00Z",)])
        self.assertIn("unlikely time in milliseconds", error("select at from stamps"))


class Views(ViewTest):
    def assert_equals_query(self, view: str, query: str) -> list[tuple]:
        found = self.current(view)
        self.assertEqual(found, sorted(self.sql(query)))
        # After a rebuild, the count is unknown until the server's first report.
        eventually(f"a report on {view}", lambda: self.status(view)["bad_records"] is not None)
        self.assertEqual(self.status(view)["bad_records"], 0)
        return found

    def test_totals_survive_wider_types_without_their_records(self):
        create("orders", [{"shop": "a", "total": it, "note": None} for it in (10, 20, -3)])
        calls = "sum(total) s, min(total) low, max(total) high, count(distinct total) n, avg(total * 1.0) mean"
        self.sql(
            f"create materialized view revenue as select shop, {calls}, max(note) note from orders group by 1",
            "create materialized view doubled as select shop, s * 2 s from revenue",
            "create stream copied as select shop, total from orders",
            "create materialized view of_stream as select sum(total) s from copied",
            "wait for doubled",
            "wait for of_stream",
        )
        keld("topic", "trim", "orders", "-p", "0", "--to", "3", "--execute")

        append("orders", {"shop": "a", "total": 19.5}, {"shop": "a", "total": 20})
        self.assertEqual(self.current("revenue"), [("a", 66.5, -3, 20, 4, Decimal("13.3"), None)])
        append("orders", {"shop": "a", "total": -3.25, "note": 7}, {"shop": "a", "total": 19.5})
        self.assertEqual(self.current("revenue")[0][:5], ("a", 82.75, -3.25, 20, 5))
        self.assertEqual(self.current("revenue")[0][6], 7)
        self.assertEqual(self.current("doubled"), [("a", 165.5)])
        self.assertEqual(self.current("of_stream"), [(82.75,)])
        self.assertEqual(len(self.current("copied")), 7)

    def test_a_row_is_taken_back_after_its_type_has_widened(self):
        create("stock")
        for key, price in ("a", 5), ("b", 7):
            append("stock", {"price": price}, key=key)
        query = "select sum(price) s, max(price) high, median(price * 1.0) middle from latest(stock)"
        self.sql(f"create materialized view worth as {query}", "wait for worth")
        append("stock", {"price": 6.5}, key="c")
        append("stock", None, key="b")
        self.assertEqual(self.assert_equals_query("worth", query), [(11.5, 6.5, 5.75)])

        # The new sample has only whole numbers, and the view keeps its types.
        append("stock", {"price": 6}, key="c")
        self.sql(f"create or replace materialized view worth as {query}")
        self.assertEqual(self.current("worth"), [(11, 6, 5.5)])

    def test_a_view_is_rebuilt_if_a_key_or_a_quotient_changes(self):
        create("sizes", [{"size": 3}, {"size": 4}])
        queries = {
            "by_size": "select size, count(*) n from sizes group by 1",
            "halves": "select sum(size / 2) s from sizes",
        }
        for view, query in queries.items():
            self.sql(f"create materialized view {view} as {query}", f"wait for {view}")
        append("sizes", {"size": 3.5}, {"size": 3})
        for view, query in queries.items():
            self.assert_equals_query(view, query)

    def test_a_stream_keeps_its_earlier_rows_for_lag(self):
        create("levels", [{"n": 1}, {"n": 2}])
        options = "with (grace = '0 seconds', idle_timeout = '1 second')"
        self.sql(f"create stream steps {options} as select coalesce(n - lag(n) over (order by _time), 0) step from levels")
        eventually("the first rows", lambda: len(self.current("steps")) == 2)
        append("levels", {"n": 2.5})
        eventually("the third row", lambda: (Decimal("0.5"),) in self.current("steps"))
        self.assertEqual(len(self.current("steps")), 3)

    def test_a_column_of_nulls_gets_its_type_in_an_expression(self):
        create("sales", [{"total": 10, "discount": None}])
        query = "select sum(total - coalesce(discount, 0)) s from sales"
        self.sql(f"create materialized view net as {query}", "wait for net")
        append("sales", {"total": 5, "discount": 0.5})
        self.assertEqual(self.assert_equals_query("net", query), [(14.5,)])

    def test_a_scheduled_view_widens(self):
        create("tips", [{"tip": 1}])
        self.sql("create materialized view tipped with (refresh = 'manual') as select sum(tip) s from tips")
        append("tips", {"tip": 0.5})
        self.assertEqual(self.sql("refresh materialized view tipped", "select * from tipped"), [(1.5,)])

    def test_a_prepared_statement_keeps_its_types(self):
        create("prepared", [{"n": 1, "cents": 0.5}])
        query = "select {} from prepared where n > %s".format
        for call in "sum(cents)", "max(n)":
            self.connection.execute(query(call), [0], prepare=True)
        append("prepared", {"n": 2.5, "cents": 0.25})
        self.assertEqual(self.connection.execute(query("sum(cents)"), [0], prepare=True).fetchall(), [(0.75,)])
        with self.assertRaisesRegex(psycopg.NotSupportedError, "must not change result type"):
            self.connection.execute(query("max(n)"), [0], prepare=True)
