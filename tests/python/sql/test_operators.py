"""Operators whose result depends on a type that Arrow lacks. PostgreSQL is the oracle."""

import datetime
import decimal
import json
import unittest

import psycopg
from support import Server, create, flush, send
from test_dialect import start_postgres

NUMBER_COLUMNS = "id bigint, n bigint, m bigint, x float8, fine decimal(38, 18), at timestamptz"
NUMBERS = [
    {"id": 1, "n": 5, "m": 10, "x": 0.1, "fine": "0.000000000001", "at": "2026-06-30T23:30:01.25Z"},
    {"id": 2, "n": 1, "m": -30, "x": 1e20, "fine": "1.5", "at": "2026-07-01T10:00:00Z"},
    {"id": 3, "n": None, "m": 7, "x": None, "fine": "2", "at": "2026-07-01T22:30:00Z"},
    {"id": 4, "n": 2, "m": 2, "x": 0.0, "fine": None, "at": "2026-06-30T12:00:00Z"},
]
SOURCE = r"""create type mood as enum ('sad', 'ok', 'happy');
    create table typed (id int, c char(3), s text, e mood, iv interval, r real, t time, b bytea, j jsonb);
    insert into typed values (1, 'PL', 'PL', 'sad', '1 day', 0.1, '10:00', '\x00ff', '{"a": 1.1}'),
    (2, 'PL', 'x', 'happy', '24:00:00', 0.7, '09:00:00.25', '\xc3a9', '{"a": 1.10}'),
    (3, 'USA', 'USA', 'ok', '10 days', 3, '00:00', '\x', '10'), (4, null, null, null, '9 days', null, null, null, '9')"""
DOCUMENT = """(select '{"a": [1, "x", null], "z": null, "n": 1.50, "s": "y"}'::jsonb as j) d"""


def exact(value):
    return decimal.Decimal(repr(value)) if isinstance(value, float) else value


class Operators(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        server = Server()
        cls.addClassCleanup(server.close)
        cls.keld = cls.enterClassContext(server.connect())
        cls.postgres = start_postgres(cls)

        create("numbers", NUMBERS)
        for connection in cls.keld, cls.postgres:
            connection.execute(f"create table numbers ({NUMBER_COLUMNS})")
        insert = "insert into numbers select * from json_populate_recordset(null::numbers, %s)"
        cls.postgres.execute(insert, [json.dumps(NUMBERS)])

        # The events and the stored columns that a `postgres` pipe has for this table.
        cls.postgres.execute(SOURCE)
        types = "select attname, atttypid, atttypmod from pg_attribute where attrelid = 'typed'::regclass and attnum > 0"
        columns = [{"name": name, "type": {"id": oid, "modifier": size}} for name, oid, size in cls.postgres.execute(types)]
        create("__keld_pipe_positions")
        send("__keld_pipe_positions", {"columns": columns, "since_ms": 0}, "shop/*/table/typed")
        create("typed")
        encoded = """select id, c, s, e, iv, r, (extract(epoch from t) * 1e6)::bigint as t, encode(b, 'base64') as b,
            j::text from typed"""
        for (row,) in cls.postgres.execute(f"select to_json(e.*) from ({encoded}) e"):
            send("typed", {"after": row, "source": {"version": "keld-1"}, "op": "c"}, str(row["id"]))
        flush()

    def rows(self, query):
        return self.keld.execute(query.replace("typed", "latest(typed)"), prepare=False).fetchall()

    def check(self, *queries, oracle=None):
        for query in queries:
            with self.subTest(query):
                expected = self.postgres.execute(oracle or query, prepare=False).fetchall()
                self.assertEqual(*([list(map(exact, row)) for row in it] for it in (self.rows(query), expected)))

    def check_view(self, name, query):
        self.keld.execute(f"create materialized view {name} as {query.replace('typed', 'latest(typed)')}")
        self.keld.execute(f"wait for {name}")
        self.check(f"select * from {name} order by 1", oracle=f"select * from ({query}) v order by 1")

    def refused(self, cause, *queries):
        for query in queries:
            with self.subTest(query):
                self.assertRaisesRegex(psycopg.Error, cause, self.rows, query)

    def test_literals_and_averages_are_decimals(self):
        self.check(
            "select 12345678901234567890.12, 1e3::numeric, 99999999999999999999999, round(2.5), floor(2.5)",
            "select a + b from (select 0.1 as a, 0.2 as b) s",
            "select sum(v) from (values (0.1), (0.2)) t (v)",
            "select sum(v) from unnest(array[0.1, 0.2]) v",
            "select sum(case when id < 4 then 0.1 else 0 end), sum(coalesce(n, 0.1)) from numbers",
            "select avg(id + 9007199254740992), avg(distinct m), avg(m) / 2 from numbers",
            "select extract(second from at) + 0.1 from numbers order by id",
            "select id from numbers where fine < 1.500000000000000001 order by id",
            "select coalesce(x, 0.5), greatest(x, fine), case when id = 1 then 0.3 else x end from numbers order by id",
            "select 0.5 as v union all select x from numbers order by 1",
            "select percentile_cont(0.5) within group (order by m), power(4, 0.5) from numbers",
        )
        self.check_view("means", "select id % 2 as odd, avg(id + 9007199254740992) as mean from numbers group by 1")

    def test_lists_of_values_keep_nulls(self):
        self.check(*(
            f"select id from numbers where {condition} order by id"
            for condition in [
                "not (n in (1, 2) and n in (3, 4))",
                "n not in (1, 2) or n not in (3, 4)",
                "not ((n = 1 or n = 2) and (n = 3 or n = 4))",
                "n in (m, 0) and n in (id - 2, 9)",
                "(n in (1, 2) and n not in (1, 2, 3)) is null",
            ]
        ))
        self.check("select id from (select id, n in (1, 2) a, n in (3, 4) b from numbers) s where not (a and b) order by 1")
        self.check_view("listed", "select id from numbers where not (n in (1, 2) and n in (3, 4))")

    def test_an_aggregate_keeps_the_order_of_its_subquery(self):
        rows = "(select id, n from numbers order by m) s"
        self.check(
            f"select array_agg(id), string_agg(id::text, ',') from {rows}",
            f"select array_agg(id) from {rows} where id > 1",
            "with s as (select id from numbers order by -m limit 3) select array_agg(id) from s",
            "select array_agg(id) from (select id from typed order by iv desc, id) s",
        )
        self.check_view("ordered", f"select array_agg(id) as ids from {rows}")

    def test_arithmetic_has_its_value_or_fails(self):
        self.check(
            "select id from numbers where n <> 5 and m / (n - 5) > 1",
            "select id from numbers where n = 5 or m / (n - 5) > 1 order by id",
            "select id from (select id, 1 / x as r from numbers where x <> 0) s where r > 1",
            "select x > 0 and ln(x) > 1 from numbers order by id",
            "select max(1 / x) filter (where x > 0) over () from numbers",
            "select fine * fine from numbers where id > 1 order by id",
            "select round(fine * fine, 2), round(fine / 3 * 1.19 * 1.075, 6) from numbers order by id",
            "select 0.000000000001 * 0.000000000001",
        )
        self.check_view("guarded", "select id from numbers where n <> 5 and m / (n - 5) > 1")
        self.refused("logarithm", "select ln(0)", "select log(m) from numbers")
        self.refused("division by zero", "select id from numbers where id > 0 and 1 / x > 1")
        self.refused("more than 20 decimal places", "select fine * fine from numbers")
        self.assertEqual(self.rows("select named_struct('s', sum(m))['s'] / 2 from numbers"), [(-5.5,)])
        recursive = """with recursive r (s, k) as (select sum(m), 1 from numbers union all select s / 2, k + 1 from r
            where k < 2) select s from r"""
        self.refused("drop the fraction", recursive)

    def test_json_and_lists(self):
        self.check(
            f"select j->'a' ? 'x', j->'a' ? '0', j ? 'z', j ? 'x', j->'s' ? 'y' from {DOCUMENT}",
            f"select j->'a'->>'0', (j->'a'->'0') is null, j#>>'{{a,0}}', j->'a'->>0 from {DOCUMENT}",
            f"select count(z), max(jsonb_typeof(z)), max(coalesce(z, '1')::text) from (select j->'z' as z from {DOCUMENT}) s",
            f"select count(*) from {DOCUMENT} join (select '1.5'::jsonb as v) s on j->'n' = v",
            """select count(*) from (select distinct j from (values ('{"a":1,"b":2}'::jsonb), ('{"b":2, "a":1.0}')) t (j)) s""",
            "select (array[1, 2, 3, 4])[-2:3], (array[1, 2, 3])[1:-1], (array[1, 2, 3])[n - 3:2] from numbers order by id",
            "select (array_agg(id order by id))[-1], (array_agg(id order by id))[2] from numbers",
            "select abs(generate_series(-1, 1))",
        )
        # PostgreSQL has no such operators.
        converted = f"select j->'n' > 1, j->'s' = 'y', j->'s' = lower(j->'s'), (j->'n')::float8 from {DOCUMENT}"
        self.assertEqual(self.rows(converted), [(True, True, True, 1.5)])

    def test_source_types_have_their_operators(self):
        self.check(
            "select t, t::text, b::text, r * r as square, r * 2 as twice from typed order by id",
            "select a.id, b.id from typed a join typed b on a.c = b.s order by 1, 2",
            "select a.id, b.id from typed a join typed b on a.iv = b.iv and a.j = b.j order by 1, 2",
            "select a.id, b.id from typed a join typed b using (iv) order by 1, 2",
            "select id from typed where c in (select s from typed) and c = any(array['PL']) order by 1",
            "select nullif(c, 'PL'), greatest(iv, '9 days')::text, rank() over (order by iv) from typed order by id",
            "select count(distinct iv), count(distinct j) from typed",
            "select count(*) over (partition by j) from typed order by id",
            "select id from typed order by j, id",
            "select count(*) from (select iv from typed union select iv from typed) s",
            "select iv::interval, count(*) from typed group by iv order by 1",
            "select max(v), count(distinct v) from (values (interval '1 month'), (interval '40 days'), (interval '30 days')) t (v)",
            "select id from typed where e = 'ok' or e::text > 'p' order by e::text",
        )
        self.check_view("lengths", "select min(id) as id, count(*) as n, max(t) as t from typed group by iv")
        self.check_view("matched", "select a.id * 10 + b.id as ids from typed a join typed b on a.c = b.s and a.iv = b.iv")
        self.refused(
            "cannot order e, whose source type is an enum",
            "select id from typed where e >= 'ok'",
            "select max(e) from typed",
            "select id from typed order by case when id = 1 then null else e end",
        )
        self.refused("t, which is a time", "select t - t from typed", "select avg(t) from typed")

    def test_a_view_keeps_the_time_zone_of_its_session(self):
        def set_zone(zone):
            for connection in self.keld, self.postgres:
                connection.execute(f"set timezone = '{zone}'")

        self.addCleanup(set_zone, "UTC")
        set_zone("Europe/Warsaw")
        days = "select at::date as day, count(*) as n, min(at) as first from numbers group by 1"
        self.check_view("days", days)
        self.keld.execute(f"create materialized view once with (refresh = 'manual') as {days}")
        self.keld.execute("create stream dated as select id, at::date as day from numbers; wait for dated")

        self.keld.execute("reset timezone; refresh materialized view once; alter materialized view days rebuild")
        self.keld.execute(f"create or replace materialized view days as {days} having count(*) > 0; wait for days")
        for view in "days", "once":
            self.check(f"select day, n from {view} order by 1", oracle=f"select day, n from ({days}) d order by 1")
        self.check("select * from dated order by 1", oracle="select id, at::date from numbers order by 1")

        # Its instants are in the zone of each reader.
        self.assertEqual(self.rows("select max(first::date) from days"), [(datetime.date(2026, 7, 1),)])
