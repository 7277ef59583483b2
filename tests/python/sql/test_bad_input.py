"""Bad records, limits, and statements that must be refused."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from confluent_kafka import TopicPartition
from support import TIMEOUT_S, admin, command, create, error, output, rows, run


class Records(unittest.TestCase):
    def test_a_bad_record_fails_the_query_or_is_counted(self):
        nested = b'{"n": 1, "x": ' + b"[" * 100_000 + b"}"
        bad = [
            b'{"n": ',
            b"text",
            b'{"n": "seven"}',
            b'{"n": 1e30}',
            b"\0\0\0\0\7x",
            '{"n": 1}'.encode("utf-16"),
            b"",
            nested,
        ]
        create("mixed", [{"n": 1}, *bad, {"n": 2}])
        output("create table mixed (n bigint)")
        for offset in range(1, len(bad) + 1):
            message = error(f"select sum(n) from mixed where _offset = {offset}")
            self.assertIn(f"topic mixed, partition 0, offset {offset}: ", message)
        for arguments in [
            ["--skip-bad-records", "select sum(n) s from mixed"],
            ["set bad_records = 'skip'; select sum(n) s from mixed"],
        ]:
            done = run("--json", *arguments)
            self.assertEqual(done.stdout, b'{"s":3}\n')
            self.assertIn(b"skipped 8 bad records of topic mixed", done.stderr)
        self.assertEqual(rows("select _value from mixed where _offset = 2"), [("text",)])

    def test_latest_needs_keys(self):
        create("keyless", [{"n": 1}])
        self.assertIn("offset 0: the record has no key", error("select * from latest(keyless)"))

    def test_retention_that_overtakes_a_query_is_an_error(self):
        count = 6000
        create("expiring", ({"n": n, "pad": "x" * 10_000} for n in range(count)))
        with subprocess.Popen(
            command("select * from expiring", "--json"), stdout=subprocess.PIPE, stderr=subprocess.PIPE
        ) as query:
            # The full pipe holds the query back.
            query.stdout.readline()
            for deleted in admin.delete_records([TopicPartition("expiring", 0, count - 1)]).values():
                deleted.result()
            message = query.communicate(timeout=TIMEOUT_S)[1]
        self.assertEqual(query.returncode, 1)
        self.assertIn(b"deleted while the query ran", message)


class Statements(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        create("t", [{"n": 1}])

    def test_size_and_nesting_have_limits(self):
        doubling = ", ".join(f"c{n + 1} as (select * from c{n} union all select * from c{n})" for n in range(40))
        for statement, limit in [
            ("select '" + "x" * 300_000 + "'", "256 KiB"),
            ("select 1;" * 500_000, "4096 KiB"),
            ("select " + "(" * 50_000 + "1" + ")" * 50_000, "32 levels"),
            ("select " + "case when true then " * 5000 + "1" + " end" * 5000, "32 levels"),
            ("select " + "abs(" * 31 + "version()" + ")" * 31, "10 levels"),
            ("select " + "coalesce(" * 30 + "n" + ", 1)" * 30 + " from t", "8 levels"),
            ("select " + "(" * 30 + "true" + " = all(array[true]))" * 30, "8 levels"),
            ("select 1 from t where " + "n not in (select n from t where n = 1 or " * 30 + "true" + ")" * 30, "deeply"),
            ("select " + "(select " * 30 + "1" + ")" * 30, "8 levels"),
            ("select n from " + "(select n + n as n from " * 30 + "t" + ")" * 30 + " where n > 1", "50000 operations"),
            ("select " + "+".join("1" * 50_000), "1000 operators"),
            ("select " + "not " * 50_000 + "true", "1000 operators"),
            (" union all ".join(["select 1"] * 5000), "1000 operators"),
            ("select 1 from " + ", ".join(f"t t{n}" for n in range(5000)), "256 tables"),
            (f"with c0 as (select n from t), {doubling} select * from c40", "256 tables"),
            ("select * from hop(t, _time, interval '1 second', interval '1 day')", "1000 times"),
        ]:
            self.assertIn(limit, error(statement), statement[:60])

    def test_statements_just_below_the_limits_run(self):
        self.assertEqual(rows("select " + "+".join("n" * 500) + " as s from t"), [(500,)])
        self.assertEqual(rows("select " + "abs(" * 32 + "n" + ")" * 32 + " from t"), [(1,)])
        self.assertEqual(rows(f"select n from t where n in ({', '.join(map(str, range(-5000, 5000)))})"), [(1,)])

    def test_a_chain_of_full_joins_is_not_planned_in_exponential_time(self):
        joins = " ".join(f"full join t t{n} using (n)" for n in range(24))
        self.assertEqual(rows(f"select n from t {joins}"), [(1,)])

    def test_time_and_memory_have_limits(self):
        endless = "select count(*) from generate_series(1, 1000000000000) where value % 2 = 3"
        self.assertIn("timeout of 1s", error(endless, "--timeout", "1"))
        self.assertIn("timeout of 200ms", error(f"set statement_timeout = 200; {endless}"))
        self.assertIn(
            "--memory-limit",
            error("select array_agg(value) from generate_series(1, 1000000000)", "--memory-limit", "16"),
        )

    def test_a_function_cannot_exceed_the_memory_limit(self):
        for value in [
            "unnest(generate_series(n, 10000000000))",
            "range(timestamp '2000-01-01', timestamp '2026-01-01', interval '1 millisecond')",
            "repeat('ab', 1000000000)",
            "lpad('', n * 2000000000)",
            "array_repeat(n, 1000000000)",
        ]:
            self.assertIn("memory limit of 1024 MiB", error(f"select {value} from t"), value)
        self.assertEqual(rows("select range(5, n, -2), repeat('a', null) from t"), [([5, 3], None)])

    def test_a_console_query_cannot_exceed_its_memory_with_an_expression(self):
        large = "regexp_replace(repeat(value::text, 200), '1', repeat('x', 2000), 'g')"
        query = f"select max(ascii(reverse({large}))) from generate_series(1, 8000)"
        done = run("--events", "--memory-limit", "16", env=os.environ | {"KELD_SQL_STATEMENT": query})
        self.assertIn(b"needs more than 288 MiB", done.stdout)

    def test_no_statement_touches_a_file(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        secret = directory / "secret.csv"
        secret.write_text("a\nhidden\n")
        for statement in [
            f"select * from '{secret}'",
            f"select * from read_csv('{secret}')",
            f"select * from latest('file://{secret}')",
            f"create external table f stored as csv location '{secret}'",
            f"create table f (a text) with (location = '{secret}')",
            f"copy t to '{directory}/out.csv'",
            f"explain analyze copy t to '{directory}/out.csv'",
            f"set datafusion.runtime.temp_directory = '{directory}/temp'",
            "select * into copy from t",
            "with x as (select 1) insert into t select * from x",
        ]:
            self.assertNotIn("hidden", error(statement), statement)
        self.assertEqual(list(directory.iterdir()), [secret])

    def test_clauses_without_an_effect_are_refused(self):
        for statement, cause in [
            ("create table t (n int not null)", "found: not"),
            ("create table t (n int, n text)", "two columns"),
            ("create table missing (n int)", "create the topic first"),
            ("select * from t tablesample (10 percent)", "not supported"),
            ("select * from t a natural join t b", "NATURAL JOIN"),
            ("begin isolation level serializable", "not supported"),
            ("set timezone = 'Europe/Nowhere'", "unknown timezone"),
        ]:
            self.assertIn(cause, error(statement), statement)
        self.assertIn("read-only", error("create table t (n int)", "--read-only"))
