"""Compares arithmetic, casts and time functions with PostgreSQL's, without any tolerance."""

import datetime
import decimal
import json
import unittest
from pathlib import Path

import psycopg
from support import Server, create, flush, seeded, send
from test_dialect import start_postgres
from test_source_types import event, send_typed

ROWS = 200
COLUMNS = """id bigint, price decimal(12, 2), rate decimal(5, 3), n bigint, m bigint, x float8, at timestamptz,
    other timestamptz, day date, wall timestamp, amount numeric"""
ZONES = ["Europe/Warsaw", "America/New_York", "Asia/Kolkata", "Australia/Sydney"]
# Clock changes, and the ends of months.
DAYS = ["2026-03-29", "2026-10-25", "2026-03-08", "2026-11-01", "2026-04-04", "2026-07-01", "2024-02-29", "2021-01-01"]
PARAMETERS = {
    "literal": ["1.19", "1.07", "0.15", "1.005", "2.5", "0.35"],
    "digits": [0, 1, 2, 3],
    "zone": ZONES,
    "unit": ["hour", "day", "week", "month", "quarter", "year"],
    "field": ["minute", "hour", "day", "dow", "isodow", "doy", "week", "month", "quarter", "year", "isoyear"],
    "interval": ["90 minutes", "24 hours", "1 day", "1 month", "1 year 2 days"],
}
SOURCE_TABLE = r"""create type mood as enum ('sad', 'ok', 'happy');
    create table kinds (id int, c char(3), m mood, iv interval, r real, t time, b bytea);
    insert into kinds values (1, 'PL', 'sad', '9 days', 0.1, '10:00', '\x00ff'),
    (2, 'PL', 'happy', '241:00:00.5', 0.5, '09:00:00.25', '\xc3a9'), (3, 'USA', 'ok', '-1 days +02:00', 3, '00:00', '\x'),
    (4, null, null, '1 mon -00:05:06', null, null, null);
    alter table kinds add ts timestamp default '2026-06-30 23:30';
    alter table kinds add j jsonb default '{"a": 1.10}', add u uuid default 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11';"""
SOURCE_QUERIES = [
    "select c = 'PL', c in ('PL ', 'x'), c <= 'PL', length(c), c || '!', case c when 'PL' then c end from kinds order by id",
    "select iv > '9 days', iv between '-23:00' and interval '10 days', extract(epoch from iv::interval) from kinds order by iv",
    "select t > '09:30', t = '10:00', t::time, r = 0.1::real as a, r = 0.1 as b from kinds order by id",
    r"select length(b), b = '\x00ff', m = 'ok' from kinds order by id",
    "select c, max(t)::time, sum(length(b)) from kinds group by c having c = 'PL'",
    "select id from kinds k where exists (select 1 from kinds x where x.c = k.c and k.c = 'PL') order by id",
    "select (select count(*) from kinds x where x.c = k.c) from kinds k order by id",
    """select count(*) from kinds where j = '{"a":1.1}' and u = 'A0EEBC999C0B4EF8BB6D6BB9BD380A11' and id > 1""",
    "select ts, ts at time zone 'UTC' at time zone 'Europe/Warsaw' as local from kinds",
    "select json_build_object('j', j)::text from kinds",
    "select sum(id) / count(*), sum(id + 1::bigint) / count(*) from kinds",
    "with renamed as (select c as m, m::text as c from kinds) select max(c) from renamed where m = 'PL'",
]


def random_row(random, number):
    def instant():
        midnight = datetime.datetime.fromisoformat(f"{random.choice(DAYS)}T00:00:00Z")
        return midnight + datetime.timedelta(milliseconds=random.randint(-30 * 3_600_000, 30 * 3_600_000))

    at = instant()
    return {
        "id": number,
        # Half of the products end in half a cent.
        "price": random.randint(-500, 9999) * random.choice([1, 50]) / 100 if number % 20 else None,
        "rate": random.randint(1, 199) / 200,
        "n": random.randint(1, 28),
        "m": random.randint(-99999, 999999),
        "x": random.randint(-9999, 99999) / 200,
        "at": at.isoformat(),
        "other": instant().isoformat() if number % 30 else None,
        "day": at.date().isoformat(),
        "wall": at.replace(tzinfo=None).isoformat(),
        "amount": ["1.5", "1.50", "2"][number % 3],
    }


def exact(value):
    """A float counts as its shortest decimal, and an instant is the same in any zone."""
    if isinstance(value, datetime.datetime) and value.tzinfo:
        return value.astimezone(datetime.UTC)
    return decimal.Decimal(repr(value)) if isinstance(value, float) else value


class Expressions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.random = seeded(default=1213821395)
        cls.server = Server()
        cls.addClassCleanup(cls.server.close)
        cls.postgres = start_postgres(cls)
        rows = [random_row(cls.random, number + 1) for number in range(ROWS)]
        create("sales", rows)
        with cls.server.connect() as keld:
            keld.execute(f"create table sales ({COLUMNS})")
        cls.postgres.execute(f"create table sales ({COLUMNS})")
        cls.postgres.execute(
            "insert into sales select * from json_populate_recordset(null::sales, %s)", [json.dumps(rows)]
        )

    def connect(self, types, zone="UTC"):
        keld = self.enterContext(self.server.connect())
        keld.execute(f"set postgres_types = {types}")
        for connection in keld, self.postgres:
            connection.execute(f"set timezone = '{zone}'")
        return keld

    def difference(self, keld, query, oracle=None):
        """The first row of `query` that differs, or its error."""
        expected = self.postgres.execute(oracle or query).fetchall()
        try:
            found = keld.execute(query).fetchall()
        except psycopg.Error as error:
            return str(error)[:300]
        for one, other in zip(found, expected, strict=True):
            if list(map(exact, one)) != list(map(exact, other)):
                return f"{list(map(str, one))} instead of {list(map(str, other))}"
        return None

    def test_expressions(self):
        text = Path(__file__).with_name("expressions.sql").read_text()
        zones = self.random.sample(["UTC", self.random.choice(ZONES)], 2)
        differences = []
        for types, zone, part in zip(["off", "on"], zones, [text.partition("-- With postgres_types")[0], text], strict=True):
            keld = self.connect(types, zone)
            for line in (line for line in part.splitlines() if not line.startswith("--")):
                expression = line.format_map({name: self.random.choice(it) for name, it in PARAMETERS.items()})
                if found := self.difference(keld, f"select id, {expression} as result from sales order by id"):
                    differences.append(f"postgres_types {types} in {zone}: {expression}: {found}")
        if differences:
            self.fail("\n".join(differences))

    def test_reports(self):
        for types in "off", "on":
            keld = self.connect(types)
            for query in [
                """select n, mode() within group (order by day),
                mode() within group (order by price desc) filter (where m > 800000) from sales group by 1 order by 1""",
                "select mode() within group (order by n::text) from sales where id < 0",
                """select json_build_object('n', n, id, price, 'in', json_build_object('a"', day, 'b', n::text),
                'list', array[n, m], 'raw', '[1]'::json, 'none', null)::text from sales order by id""",
                "with s as (select id, price * 1.19 as gross from sales) select round(gross, 2) from s order by id",
                "select extract(year from age(day, '2020-03-31')), count(*) from sales group by 1 order by 1",
            ]:
                self.assertIsNone(self.difference(keld, query), query)

    def test_a_union_keeps_the_digits_of_each_branch(self):
        query = """select g::numeric(12, 3) as result
            from (select price * 1.0 as g from sales union all select x from sales) u order by 1"""
        self.assertIsNone(self.difference(self.connect("off"), query))

    def test_a_case_keeps_the_places_of_a_divisor(self):
        query = "select round(price / case when n > 5 then 1 else rate end, 2) as result from sales order by id"
        self.assertIsNone(self.difference(self.connect("on"), query))

    def test_a_case_keeps_the_digits_of_a_double(self):
        query = """select (price * 1.0 * case when n > 5 then 1 else x end)::numeric(14, 5) as result
            from sales where price > 0 order by id"""
        self.assertIsNone(self.difference(self.connect("off"), query))

    def test_the_first_branch_does_not_decide_the_type(self):
        union = "(select 1 as g union all select rate from sales)"
        case = "case when n > 5 then 1 else {} end".format
        for types in "off", "on":
            keld = self.connect(types)
            for query in [
                f"select round(7::numeric(3, 2) / g, 2) from {union} u",
                f"with u as {union} select g::numeric, g::int as whole, g * 2 as twice from u",
                f"select sum(g), round(avg(g), 2) from {union} u",
                "select round(price / (select 1 union all select rate from sales order by 1 limit 1), 2) from sales",
                f"select sum({case('price')}) from sales group by n",
                f"select {case('price')} as price, count(*) from sales group by 1",
                f"select (max(rate) * 1.0 * sum({case('x')}))::numeric(18, 6) as total from sales group by id",
                f"select (rate * 1.0 * g)::numeric(14, 6) from (select rate, {case('x')} as g from sales) s",
                f"select (rate * 1.0 * (select max({case('x')}) from sales))::numeric(14, 6) from sales",
                "select case when n > 5 then n::int else m * 100000 end * n::int from sales",
                "select -g + g * g from (select 2::smallint as g union all select m from sales) u",
                "select lag(n, 1, 0.5) over (order by id) * 3, lead(price, 1, 0.125) over (order by id) from sales where id < 3",
                f"select floor(price * {case('100.0')}) from sales",
                "select round(case when n > 25 then price else price * 1.19 end, 2) from sales",
                "select round(coalesce(price * 1.19, rate), 2) from sales",
                "select round(greatest(rate, price * 1.19), 2) from sales",
            ]:
                with self.subTest(query, types=types):
                    self.assertIsNone(self.difference(keld, f"{query} order by 1"))
            query = f"select sum({case('price * %s')}) from sales", ["0.195"]
            self.assertEqual(keld.execute(*query).fetchall(), self.postgres.execute(*query).fetchall())

    def test_a_case_keeps_its_places_in_a_view(self):
        keld = self.connect("off")
        case = "case when n > 5 then 0 else price end"
        for view, query in [
            ("summed", f"select n, sum({case}) as total from sales group by 1"),
            ("listed", f"select id, {case} as due from sales"),
            ("chosen", f"select id from sales where {case} > rate"),
        ]:
            keld.execute(f"create materialized view {view} as {query}; wait for {view}")
            self.assertIsNone(self.difference(keld, f"select * from {view} order by 1", f"{query} order by 1"))

    def test_json_is_encoded_once(self):
        keld = self.connect("off")
        built = "json_build_object('n', n)"
        for value in [
            built,
            "to_json(n::text)",
            "n::text",
            "'[1]'::json",
            """('{"a": "b"}'::json->'a')::json""",
            """json_extract_path('{"a": [1]}', 'a')""",
            f"case when n > 5 then {built} end",
            f"coalesce({built}, '[]')",
            f"(select {built} from sales where id = 1)",
            f"array[{built}, null]",
            f"array_agg({built})",
            f"array_agg({built}) filter (where n > 5)",
        ]:
            for call in f"to_json({value})", f"json_build_object('v', {value})":
                with self.subTest(call):
                    self.assertIsNone(self.difference(keld, f"select {call}::text from sales group by n order by n"))
            query = f"select json_build_object('v', v)::text from (select n, {value} as v from sales group by n) s order by n"
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, query))

    def test_a_local_time_is_compared_in_the_zone_of_the_session(self):
        query = "select at::timestamp > timestamptz '2026-07-01 00:00Z' as is_later from sales order by id"
        self.assertIsNone(self.difference(self.connect("on", "Australia/Sydney"), query))

    def test_a_prepared_statement_has_the_widest_integer_of_a_case(self):
        connection = self.connect("off").pgconn
        connection.prepare(b"wide", b"select case when n > 5 then n::int else m end * n::int from sales")
        self.assertEqual(connection.describe_prepared(b"wide").ftype(0), psycopg.postgres.types["int8"].oid)

    def test_a_column_stays_json(self):
        keld = self.connect("off")
        view = "create materialized view built as select id, json_build_object('n', n) as j from sales where id < 3"
        keld.execute(f"{view}; wait for built")
        self.postgres.execute(view)
        for rows in [
            "select j from built",
            "select j::text from built",
            "select array_agg(j order by id) from built",
            "select distinct on (id) j from built",
            "select null union all select j from built",
            "select case when id = 1 then null else j end from built",
            "select json_array_elements('[[1], 2]')",
            "values ('[1]'::json)",
        ]:
            with self.subTest(rows):
                query = f"with s (v) as ({rows}) select to_json(v)::text from s order by 1"
                self.assertIsNone(self.difference(keld, query))

    def test_a_correlated_subquery_reads_json_as_json(self):
        keld = self.connect("off")
        for value in "to_json(n)", "n::text":
            rows = f"(select id, {value} as v from sales) s"
            matches = "from sales i where to_json(s.v)::text = i.n::text"
            for query in [
                f"select count(*) from {rows} where exists (select 1 {matches})",
                f"select (select count(*) {matches}) from {rows} order by id",
                f"select count(*) from {rows}, lateral (select i.id {matches}) l",
                f"select to_json((select max(v::text)::json from {rows} where s.id = o.id))::text from sales o order by id",
            ]:
                with self.subTest(query):
                    self.assertIsNone(self.difference(keld, query))

    def test_a_numeric_without_a_scale_is_not_printed_with_other_places(self):
        keld = self.connect("on")
        for value in "amount", "amount * 1.5", "amount % 2", "sum(amount)", "x::numeric", "price / n", "avg(price)":
            for text in f"({value})::text", f"({value}) || ' EUR'":
                with self.subTest(text), self.assertRaisesRegex(psycopg.Error, "without a scale"):
                    keld.execute(f"select {text} from sales")
        self.assertIsNone(self.difference(keld, "select amount::numeric(38, 2)::text from sales order by id"))

    def test_mixed_scales_are_not_printed_with_one(self):
        keld = self.connect("on")
        for rows in [
            "select greatest(price, 0) as v from sales",
            "select sum(coalesce(price, 0)) as v from sales group by id",
            "select lag(price, 1, 0) over (order by id) as v from sales",
            "select price as v from sales union all select 0",
        ]:
            query = f"select {{}}::text as result from ({rows}) s order by 1".format
            with self.subTest(rows):
                self.assertRaisesRegex(psycopg.Error, "different scales", keld.execute, query("v"))
                self.assertIsNone(self.difference(keld, query("v::numeric(38, 2)")))
        query = "select 1.50::text, coalesce(price, 0)::text, array[1, 2]::text from sales where price is null"
        self.assertEqual(self.connect("off").execute(query).fetchone(), ("1.5", "0.00", "[1, 2]"))

    def test_an_interval_is_not_printed_with_other_days(self):
        keld = self.connect("on")
        for value in "sum(at - other)", "max(at - other) * 2", "min(at - other) + interval '1 hour'":
            query = f"select {{}} as result from (select n, {value} as v from sales group by n) s order by n".format
            for use in "{}::text", "to_json({})::text", "extract(day from {})":
                with self.subTest(value, use=use):
                    self.assertRaisesRegex(psycopg.Error, "justify_hours", keld.execute, query(use.format("v")))
                    self.assertIsNone(self.difference(keld, query(use.format("justify_hours(v)"))))
        query = "select interval '1 day'::text, extract(epoch from interval '1.5 seconds')::text"
        self.assertEqual(self.connect("off").execute(query).fetchone(), ("1 days", "1.5"))

    def test_a_scheduled_view_stores_postgresqls_text_of_an_interval(self):
        keld = self.connect("off")
        keld.execute("create materialized view gaps with (refresh = 'manual') as select id, at - other as d from sales")
        oracle = "select (at - other)::text from sales order by id"
        self.assertIsNone(self.difference(keld, "select d from gaps order by id", oracle))

    def test_json_is_compared_as_jsonb(self):
        document = """'{"a": 1.50, "s": "x", "n": 9, "o": {"k": 9}, "z": null}'::jsonb"""
        rows = f"(select id, n, {document} as j, to_jsonb(n) as v from sales) s"
        always = [
            "j->'a' = to_jsonb(1.5)",
            "j->'s' in (to_jsonb('x'::text), '1')",
            "j->'z' <> to_jsonb(n)",
            "j->'o' = jsonb_build_object('k', n)",
            "to_jsonb(n) > to_jsonb(9)",
        ]
        with_types = ["j->'a' = '1.5'", """j->'s' = '"x"' """, "jsonb_extract_path(j, 'a') = '1.5'", "v > '9'"]
        with_types += ["j->'n' = v", "j->'a' = jsonb_extract_path(j, 'a')", "case j->'n' when to_jsonb(n) then 1 end"]
        for types, values in ("off", always), ("on", always + with_types):
            keld = self.connect(types)
            for value in values:
                with self.subTest(value, types=types):
                    self.assertIsNone(self.difference(keld, f"select {value} as result from {rows} order by id"))

        self.assertIsNone(self.difference(keld, f"select id from {rows} order by v, id"))
        self.assertRaisesRegex(psycopg.Error, "cannot merge JSON", keld.execute, f"select j || v from {rows}")
        query = f"select id from {rows} where j->'n' in (select to_jsonb(n) from sales)"
        self.assertIsNone(self.difference(keld, f"{query} order by id"))

    def test_without_postgres_types_a_json_column_is_compared_as_text(self):
        query = """select j->'s' = v from (select '{"s": "1"}'::jsonb as j, '1'::jsonb as v) s"""
        self.assertEqual(self.connect("off").execute(query).fetchone(), (True,))
        self.assertIsNone(self.difference(self.connect("on"), query))

    def test_json_is_not_matched_by_its_spelling(self):
        keld = self.connect("on")
        rows = """(select id, '{"a":1,"b":2}'::jsonb as j, '{"b": 2, "a": 1}'::jsonb as k from sales)"""
        self.assertIsNone(self.difference(keld, f"select id from {rows} s where j = k order by id"))
        for query in (
            f"select count(*) from (select distinct j from {rows} s) d",
            f"select count(distinct j) from {rows} s",
            f"select count(*) from {rows} s group by j",
            f"select count(*) from {rows} s join {rows} t on s.j = t.k",
        ):
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, query))
                self.connect("off").execute(query)

    def test_a_quotient_does_not_lose_its_fraction(self):
        keld = self.connect("on")
        rows = "(select id, extract(month from at) as x, case when n > 5 then 1 else 0 end as flag from sales) s"
        for value in "x", "(x - 1)", "x::int", "id", "sum(id) over (order by id)", "sum(flag) over (order by id)":
            with self.subTest(value):
                self.assertIsNone(self.difference(keld, f"select {value} / 4 as result from {rows} order by id"))

        means = "select n, round(sum(m) / count(*), 4) as mean from sales group by n"
        totals = "with t as (select n, sum(m) as total, count(*) as orders from sales group by n)"
        for query in [
            means,
            "select sum(v) / count(*) from (values (1), (2)) t (v)",
            "select sum(v) / count(*) from (select unnest(array[1, 2]) as v) t",
            "select n, sum(m::int) / count(*) from sales group by n",
            "select n from sales group by n having sum(id) / 10000 > 0",
            "select id, round(100 * m / (select sum(m) from sales), 4) from sales",
            f"{totals} select n, round(total / nullif(orders, 0), 4) from t",
        ]:
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, f"{query} order by 1"))
        keld.execute(f"create materialized view means as {means}; wait for means")
        self.assertIsNone(self.difference(keld, "select * from means order by 1", f"{means} order by 1"))

        query = "select sum(id) / %s from sales", [8]
        self.assertEqual(keld.execute(*query).fetchone(), (2512.5,))
        self.assertEqual(self.connect("off").execute(*query).fetchone(), (2512,))
        ambiguous = "select m / 8 from (select sum(m) as m from sales s) s"
        self.assertRaisesRegex(psycopg.Error, "drop the fraction", keld.execute, ambiguous)

    def test_a_double_is_not_divided_by_zero(self):
        keld = self.connect("on")
        query = "select max(x / (id - 5)::float8 * x) from sales"
        self.assertRaisesRegex(psycopg.Error, "division by zero", keld.execute, query)
        self.assertRaisesRegex(psycopg.Error, "division by zero", keld.execute, f"{query} where id > 0 and id < 9")
        self.assertEqual(self.connect("off").execute(query).fetchone(), (float("inf"),))
        for query in [
            "select x / n, x / nullif(id - 5, 0), nullif(x, x) / (id - 5) from sales order by id",
            "select count(*) from sales where id - 5 <> 0 and x / (id - 5) > 1",
            "select max(x / (id - 5)) filter (where id - 5 > 0) from sales",
            "select count(*) from sales where id <> 5 and x / (id - 5) > 1",
            "select count(*) from sales where id = 5 or x / (id - 5) > 1",
            "select count(*) from (select x / (id - 5) as r from sales where id <> 5) t where r > 1",
            "select count(*) from (select id, x / (id - 5) as r from sales) t where id <> 5 and r > 1",
            "select max(x / (id - 5)) from sales where id <> 5",
            "select max(x / (id - 5)) filter (where id > 5) from sales",
        ]:
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, query))

    def test_a_series_in_a_select_list_returns_rows(self):
        query = "select id, generate_series(1, n) * 2 as even from sales where id < 4 order by 1, 2"
        self.assertIsNone(self.difference(self.connect("on"), query))

    def test_count_includes_json_null(self):
        query = "select count('[null, 1]'::jsonb->(n::int % 3)) as result from sales"
        self.assertIsNone(self.difference(self.connect("on"), query))

    def test_lists_and_nulls_without_postgres_types(self):
        query = """select generate_series(1, 2), (array[1, 2])[-1], (n, price) = (n, price),
            ('[null]'::jsonb->0) is null from sales where price is null"""
        self.assertEqual(self.connect("off").execute(query).fetchone(), ([1, 2], 2, True, True))

    def test_a_list_of_instants_is_cast_to_local_times(self):
        query = "select array[at, other]::timestamp[] as result from sales order by id"
        for types in "off", "on":
            self.assertIsNone(self.difference(self.connect(types, "Europe/Warsaw"), query))

    def test_an_expression_in_order_by_reads_the_input_column(self):
        keld = self.connect("on")
        hidden = "select -id as id from sales order by id + 0"
        for query in [
            hidden,
            "select -id as id from sales order by sales.id",
            "select -id as id from sales order by id % 3, (id)",
            "select n as m, m as n from (select * from sales) s order by -n, abs(m)",
            "select n, sum(m) as m from sales group by n having sum(m) > 0 order by max(m), m",
            "select -n as n, count(*) from sales group by n order by n * 2",
            "select distinct on (n % 5) -n as n from sales order by n % 5, n",
            f"select s.id from ({hidden} limit 3) s order by 1",
            f"with s as ({hidden} limit 3) select sum(id) from s",
            f"({hidden} limit 3) union all select 0 order by 1",
            f"select ({hidden} limit 1)",
        ]:
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, query))
        self.assertEqual(keld.execute(hidden).description[0].name, "id")
        self.assertEqual(keld.execute("select -id as k from sales group by k order by k + 0").fetchone(), (-ROWS,))
        self.assertEqual(self.connect("off").execute(hidden).fetchone(), (-ROWS,))

    def test_the_local_times_of_change_events_have_no_zone(self):
        keld = self.connect("on", "Europe/Warsaw")
        change = event({"ts": 1_782_862_200_000_000}, "3.0")
        row = {"type": "struct", "fields": [{"field": "ts", "name": "io.debezium.time.MicroTimestamp"}]}
        create("wrapped")
        send("wrapped", {"schema": {"type": "struct", "fields": [{"field": "after", **row}]}, "payload": change}, "1")
        create("piped")
        send_typed("piped", change, {"after": {"ts": "local-us"}})
        keld.execute("create table declared (ts timestamp) with (topic = 'wrapped')")
        keld.execute("create stream nested as select after from wrapped; wait for nested")

        report = "select ts, ts at time zone 'Asia/Kolkata' as instant from {} s".format
        oracle = report("(select timestamp '2026-06-30 23:30' as ts)")
        fields = [f"(select after['ts'] as ts from {topic})" for topic in ("wrapped", "piped", "nested")]
        for rows in "latest(wrapped)", "latest(piped)", "latest(declared)", *fields:
            with self.subTest(rows):
                self.assertIsNone(self.difference(keld, report(rows), oracle))

    def test_a_union_does_not_take_instants_for_local_times(self):
        keld = self.connect("on", "Europe/Warsaw")
        query = "select t at time zone 'UTC' from (select {} as t from sales union select at from sales) u order by 1"
        self.assertRaisesRegex(psycopg.Error, "local times and instants", keld.execute, query.format("wall"))
        self.assertIsNone(self.difference(keld, query.format("wall::timestamptz")))

    def test_a_declared_local_time_converts_an_offset_to_utc(self):
        keld = self.connect("on")
        create("visits", [{"utc": ["2026-01-01T10:00:00Z"], "zoned": "2026-01-01T12:00:00+02:00"}])
        statement = "CREATE TABLE visits (utc timestamp[], zoned timestamp, seen timestamptz)"
        keld.execute(statement)
        self.assertEqual(keld.execute("show create visits").fetchone()[1], statement)
        self.assertEqual(keld.execute("select utc[1]::text from visits").fetchone(), ("2026-01-01 10:00:00",))

        query = "select zoned::text from visits"
        self.assertEqual(keld.execute(query).fetchone(), ("2026-01-01 10:00:00",))
        self.assertEqual(self.connect("off").execute(query).fetchone(), ("2026-01-01T10:00:00Z",))

    def test_order_by_finds_an_item_without_an_alias(self):
        keld = self.connect("off")
        for query in [
            "select count(*)::int from sales order by 1",
            "select n, round(avg(price), 2) from sales group by n order by 2, 1",
            "select n::text, count(*) + 1 from sales group by n order by 1",
            "select sum(m)::text from sales group by n order by SUM(sales.m)",
            "select avg(rate)::int, n from sales group by n order by avg(rate), n",
            "select (rank() over (order by id))::text from sales order by rank() over (order by id)",
            "select id::text from sales order by id",
            "select id::text from sales order by sales.id",
            "select at::date, count(*) from sales group by 1 order by at",
        ]:
            with self.subTest(query):
                self.assertIsNone(self.difference(keld, query))
                unordered = query.partition(" order by")[0]
                self.assertEqual(str(keld.execute(query).description), str(keld.execute(unordered).description))

    def test_a_view_has_the_days_and_amounts_of_its_query(self):
        query = f"""select date_trunc('day', at at time zone '{self.random.choice(ZONES)}') as day, n,
            sum(round(price * 1.19, 2)::numeric(12, 2)) as lines, round(sum(price * 1.19), 2) as total,
            round(avg(price), 2) as mean from sales group by 1, 2"""
        report = "select to_char(day, 'YYYY-MM-DD HH24'), n, lines, total, mean from {} d order by 1, 2"
        months = "select extract(month from day) as month, sum(lines) as lines from {} d group by 1"
        for types in "off", "on":
            keld = self.connect(types, self.random.choice(ZONES))
            keld.execute(f"create materialized view live{types} as {query}")
            keld.execute(f"create materialized view months{types} as {months.format(f'live{types}')}")
            keld.execute(f"create table once{types} as {query}; wait for months{types}")
            for view in f"live{types}", f"once{types}":
                self.assertIsNone(self.difference(keld, report.format(view), report.format(f"({query})")), view)
            oracle = months.format(f"({query})") + " order by 1"
            self.assertIsNone(self.difference(keld, f"select * from months{types} order by 1", oracle))

    def capture_source_table(self):
        """Gives Keld the events and the stored columns that a `postgres` pipe has for a new table."""
        self.postgres.execute(SOURCE_TABLE)
        types = "select attname, atttypid, atttypmod from pg_attribute where attrelid = 'kinds'::regclass and attnum > 0"
        columns = [{"name": name, "type": {"id": oid, "modifier": size}} for name, oid, size in self.postgres.execute(types)]
        create("__keld_pipe_positions")
        send("__keld_pipe_positions", {"columns": columns, "since_ms": 0}, "shop/*/table/kinds")

        create("kinds")
        encoded = """select id, c, m, iv, r, (extract(epoch from t) * 1e6)::bigint as t, encode(b, 'base64') as b, j::text, u,
            (extract(epoch from ts) * 1e6)::bigint as ts from kinds"""
        for (row,) in self.postgres.execute(f"select to_json(e) from ({encoded}) e"):
            send("kinds", {"after": row, "source": {"version": "keld-1"}, "op": "c"}, str(row["id"]))
        flush()

    def test_a_source_type_that_sql_lacks_is_right_or_warns_without_postgres_types(self):
        self.capture_source_table()
        keld, notices = self.connect("on"), []
        keld.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        keld.execute("create materialized view copied as select id, c as country from latest(kinds)")
        keld.execute("create materialized view polish as select count(*) from copied where country = 'PL'")
        keld.execute("wait for copied; wait for polish")
        self.assertEqual(keld.execute("select * from polish").fetchall(), [(2,)])
        self.assertEqual(keld.execute("select sum(id) / count(*) from copied").fetchall(), [(2,)])

        notices.clear()
        for query in SOURCE_QUERIES:
            found = keld.execute(query.replace("kinds", "latest(kinds)")).fetchall()
            self.assertEqual((found, notices), (self.postgres.execute(query).fetchall(), []), query)

        days = "select (ts at time zone 'UTC' at time zone 'Europe/Warsaw')::date as day from latest(kinds) group by 1"
        keld.execute(f"create materialized view local_days as {days}; wait for local_days")
        self.assertEqual(keld.execute("select * from local_days").fetchall(), [(datetime.date(2026, 7, 1),)])

        keld.execute("set postgres_types = off")
        self.assertIsNotNone(keld.execute("select ts from latest(kinds)").fetchone()[0].tzinfo)
        query = "select max(m), max(iv), max(t), max(length(c)), count(*) filter (where c = 'PL') from latest(kinds)"
        self.assertEqual(keld.execute(query).fetchone(), ("sad", "1 mon -00:05:06", 36_000_000_000, 3, 2))
        keld.execute("select rank() over (order by iv) from latest(kinds)")
        for cause in "m is ordered as text", "iv is ordered as text":
            self.assertIn(cause, str(notices))

    def test_result_types_without_postgres_types(self):
        query = """select 0.1 + 0.2, 1::numeric(3, 2) / 3, date '2026-01-01' + interval '1 day', round(2.5::float8),
            extract(second from timestamp '2026-01-01 00:00:01.5')"""
        expected = (0.1 + 0.2, decimal.Decimal("0.333333"), datetime.date(2026, 1, 2), 3, 1)
        self.assertEqual(self.connect("off").execute(query).fetchone(), expected)

    def test_clients_get_the_minutes_of_an_offset(self):
        query = "select other, array[at, other] as pair from sales order by id"
        self.assertIsNone(self.difference(self.connect("off", "Asia/Kolkata"), query))

    def test_clients_get_all_38_digits(self):
        numerals = ["-1234567890123456789012.0000000000000001", "0", "0.00005", "10000"]
        query = f"select unnest(array{numerals})::numeric(38, 16)"
        for binary in False, True:
            found = self.connect("on").execute(query, binary=binary).fetchall()
            self.assertEqual(found, [(decimal.Decimal(it),) for it in numerals])

    def test_a_parameter_keeps_its_digits(self):
        query = "select sum(price * %s) from sales where price > %s", ["0.195", "0.499"]
        self.assertEqual(self.connect("off").execute(*query).fetchall(), self.postgres.execute(*query).fetchall())
