"""Compares results with PostgreSQL's on the same rows."""

import os
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

import psycopg
from support import (
    TIMEOUT_S,
    Server,
    assert_same_rows,
    create,
    error,
    eventually,
    rows,
    seeded,
)

QUERIES = int(os.environ.get("KELD_SQL_QUERIES", "150"))
COLUMNS = """id bigint, name text, qty bigint, price float8, big bigint, ok bool, at timestamptz, day date,
    tags text[]"""
ORDERS = [
    {
        "id": n,
        "name": ["Ann", "bob ", "Żółć", "O'Neil", None][n % 5],
        "qty": n % 4,
        "price": round(n * 1.25 + 0.1, 2),
        "big": 2**62 + n,
        "ok": n % 2 == 0,
        "at": f"2026-01-{n:02}T1{n % 10}:30:15.5Z",
        "day": f"2026-02-{n:02}",
        "tags": ["a", "b"][: n % 3],
    }
    for n in range(1, 11)
]


def start_postgres(test_class, host="", port="5432"):
    """Starts PostgreSQL on a Unix socket and `host`, and returns a connection. It refuses to run as root."""
    directory = test_class.enterClassContext(tempfile.TemporaryDirectory())
    os.chmod(directory, 0o777)
    options = {"user": "postgres" if os.geteuid() == 0 else None, "cwd": directory}
    programs = Path(os.environ["PSQL"]).parent
    initdb = [programs / "initdb", "-D", "data", "-U", "oracle", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync"]
    subprocess.run(initdb, check=True, capture_output=True, timeout=TIMEOUT_S, **options)
    postgres = [programs / "postgres", "-D", "data", "-k", directory, "-h", host, "-p", port]
    postgres += ["-c", "timezone=UTC", "-c", "jit=off", "-c", "wal_level=logical"]
    process = test_class.enterClassContext(subprocess.Popen(postgres, stderr=subprocess.DEVNULL, **options))
    # SIGTERM would wait for the connections of pipes.
    test_class.addClassCleanup(process.send_signal, signal.SIGINT)
    is_ready = [programs / "pg_isready", "-q", "-h", directory, "-p", port]
    eventually("PostgreSQL", lambda: subprocess.run(is_ready, check=False).returncode == 0)
    return test_class.enterClassContext(
        psycopg.connect(host=directory, port=port, user="oracle", dbname="postgres", autocommit=True)
    )


class QueryGenerator:
    """Subqueries, outer joins and set operations on the tables `r` and `s`, which have nulls and duplicates."""

    def __init__(self, random):
        self.random = random

    def pick(self, *choices):
        return self.random.choice(choices)

    def test(self):
        operator, value = self.pick("=", "<>", "<", ">="), f"r.{self.pick('a', 'b')}"
        constant = self.pick("true", "a > 1", "b is not null and a is not null", "a > 100")
        correlated = f"s where {self.pick(constant, 's.b = r.b', f's.b = r.b and {constant}')}"
        source = self.pick(correlated, f"r where {constant}")
        return self.pick(
            f"{value} {self.pick('', 'not')} in (select a from {source})",
            f"{value} {operator} {self.pick('any', 'all')} (select a from {source})",
            f"{self.pick('', 'not')} exists (select 1 from {source})",
            f"{value} {operator} (select {self.pick('count(*)', 'max(a)', 'sum(a) - count(b)')} from {source})",
            f"{value} is {self.pick('', 'not')} distinct from r.b",
        )

    def condition(self):
        one, other = self.test(), self.test()
        return self.pick(one, f"not ({one})", f"({one}) is null", f"{one} or {other}", f"{one} and not ({other})")

    def query(self):
        def join():
            return self.pick("join", "left join", "right join", "full join")

        def combined():
            return f"{self.pick('union', 'except', 'intersect')} {self.pick('', 'all')}"

        columns = self.pick("a", "a, b")
        return self.pick(
            f"select a, b from r where {self.condition()}",
            f"select a, b from r where {self.condition()}",
            f"select a, r.b, s.b, t.a as c from r {join()} s using (a) {join()} s t using (a)",
            f"select {columns}, count(*) from r {join()} s using ({columns}) group by {columns}",
            f"select {columns} from r {combined()} select {columns} from s {combined()} select {columns} from r",
        )


class Dialect(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = start_postgres(cls)
        cls.load("o", COLUMNS, ORDERS)
        server = Server()
        cls.addClassCleanup(server.close)
        cls.keld = cls.enterClassContext(server.connect())

    @classmethod
    def load(cls, table, columns, values):
        create(table, values)
        cls.postgres.execute(f"create table {table} ({columns})")
        insert = f"insert into {table} values ({', '.join(['%s'] * len(values[0]))})"
        cls.postgres.cursor().executemany(insert, [list(row.values()) for row in values])

    def compare(self, query, ordered=False):
        assert_same_rows(self.keld.execute(query).fetchall(), self.postgres.execute(query).fetchall(), query, ordered)

    def test_ordinary_queries(self):
        lines = Path(__file__).with_name("dialect.sql").read_text().splitlines()
        for query in [line for line in lines if line and not line.startswith("--")]:
            with self.subTest(query):
                self.compare(query, ordered="order by" in query)

    def test_random_subqueries_joins_and_set_operations(self):
        random = seeded()
        for table in ["r", "s"]:
            values = [{name: random.choice([None, 0, 1, 2, 3]) for name in "ab"} for _ in range(12)]
            self.load(table, "a bigint, b bigint", [{"a": 1, "b": 2}, *values])
        generator = QueryGenerator(random)
        for _ in range(QUERIES):
            query = generator.query()
            with self.subTest(query):
                self.compare(query)

    def test_an_overflow_is_an_error(self):
        for value in [
            "big + big",
            "-big - big - big",
            "big * 4 / 4",
            "id::smallint * 30000::smallint",
            "9223372036854775807 + 1",
            "-(id * 0 - 9223372036854775807 - 1)",
            "sum(big)",
            "sum(distinct big)",
            "sum(big) over (order by id rows 1 preceding)",
        ]:
            self.assertIn("integer out of range", error(f"select {value} from o"), value)
        self.assertIn("the sum is", error("select sum(big) from o group by ok"))
        self.assertEqual(rows("select sum(case when id <= 5 then big else -big end) from o"), [(-25,)])

    def test_a_query_that_would_have_a_wrong_result_is_refused(self):
        for condition, cause in [
            ("exists (select 1 from o i where i.id = o.id + 8 having count(*) = 0)", "correlated subquery"),
            ("exists (select count(*) from o i where i.id = o.id + 8)", "correlated subquery"),
            ("exists (select 1 from o i where i.qty = o.qty offset 2)", "correlated subquery"),
            ("id = (select id from o i where i.qty = o.qty order by id limit 1)", "kind of subquery"),
            ("exists (select 1 from o a join (o b full join o c using (id)) on true)", "USING in parentheses"),
            ("to_char(at, 'DD MON') = ''", "unsupported pattern at 'MON'"),
            ("to_char(at - at, 'HH24:MI') = ''", "format to an interval"),
            ("name similar to name", "must be a constant"),
            ("id = any('{1,{2}}')", "one-dimensional array"),
        ]:
            self.assertIn(cause, error(f"select id from o where {condition}"), condition)

    def test_spellings_that_postgresql_15_lacks(self):
        query = "select 1_000 a, try_cast(price as int) b, to_char(at, '%d.%m.') c from o where id = 2"
        self.assertEqual(rows(query), [(1000, 3, "02.01.")])
