"""psql, psycopg, JDBC and pgx."""

import contextlib
import datetime
import decimal
import json
import os
import socket
import struct
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

import psycopg
from psycopg.types import TypeInfo
from support import (
    KELD,
    TIMEOUT_S,
    Server,
    admin,
    create,
    error,
    eventually,
    flush,
    run,
    send,
)
from test_dialect import start_postgres

NEW_YEAR = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
ENDLESS = "select count(*) from generate_series(1, 1000000000000) where value % 2 = 3"


def query_process(server):
    """The ID of the child process in which a server runs its sessions."""
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if int(stat.read_text().rpartition(")")[2].split()[1]) == server.process.pid:
                return int(stat.parent.name)
    raise AssertionError("the server has no child")


class Postgres(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        sale = {"tags": ["a"], "owner": {"n": 1}}
        create(
            "sales",
            [
                {"id": n, "name": f"n{n}", "amount": n + 0.5, "at": f"2026-01-0{n}T12:00:00Z"} | sale
                for n in range(1, 9)
            ],
        )
        create("Web.Visits", [{"userId": 1}, b"not JSON"])
        cls.server = Server()
        cls.addClassCleanup(cls.server.close)

    def setUp(self):
        self.connection = self.enterContext(self.server.connect())

    def psql(self, text):
        command = [os.environ["PSQL"], "-XAt", f"postgresql://anna@127.0.0.1:{self.server.port}/keld", "-c", text]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=TIMEOUT_S).stdout

    def test_psql_lists_and_describes_tables(self):
        psql = self.psql
        self.assertEqual([line.split("|")[1] for line in psql(r"\dt").splitlines()], ["Web.Visits", "sales"])
        self.assertIn("amount|numeric", psql(r"\d sales"))
        self.assertEqual([line.split("|")[1] for line in psql(r"\dt+").splitlines()], ["Web.Visits", "sales"])
        self.assertIn("amount|numeric", psql(r"\d+ sales"))
        self.assertIn("userId|bigint", psql(r'\d "Web.Visits"'))
        self.assertEqual(psql("select 1; select name, owner from sales where id = 2"), '1\nn2|{"n":1}\n')

    def test_catalog_queries_may_qualify_their_operators(self):
        conditions = [
            "relname operator(pg_catalog.=) 'sal' OPERATOR ( pg_catalog.|| ) 'es'",
            "relname operator(pg_catalog.=) any (array['sales'])",
            "relname operator(pg_catalog.~~*) 'SAL%' and relname operator(pg_catalog.!~~) 'x%'",
        ]
        text = "OPERATOR(pg_catalog.=)"
        for condition in conditions:
            query = f"select relname, '{text}' from pg_catalog.pg_class where {condition}"
            self.assertEqual(self.psql(query), f"sales|{text}\n", condition)

    def test_psycopg_parameters_and_types_in_both_formats(self):
        query = """select id, amount::decimal(5, 2), at, at::date, tags, id > 2, null, at - %(at)s from sales
            where id > %(id)s and name <> %(name)s and amount < %(amount)s and at > %(at)s and at > %(text)s
            and id = any(%(ids)s) and id < %(float)s limit %(limit)s"""
        values = {
            "id": 2,
            "name": "'; --",
            "amount": decimal.Decimal("4.25"),
            "at": NEW_YEAR,
            "text": "2026-01-02",
            "ids": [3, 4],
            "float": 3.5,
            "limit": 5,
        }
        at = NEW_YEAR + datetime.timedelta(days=2, hours=12)
        for binary in [False, True]:
            for prepare in [False, True, True]:
                found = self.connection.execute(query, values, binary=binary, prepare=prepare).fetchall()
                self.assertEqual(found, [(3, decimal.Decimal("3.50"), at, at.date(), ["a"], True, None, at - NEW_YEAR)])
        self.assertEqual(self.connection.execute("select %s, %s", ["a", 1]).fetchall(), [("a", 1)])

    def test_psql_lists_materialized_views(self):
        self.connection.execute("create materialized view names as select distinct name from sales")
        self.addCleanup(self.connection.execute, "drop materialized view names")
        self.assertEqual(self.psql(r"\dm").split("|")[1:3], ["names", "materialized view"])
        self.assertEqual(len(self.psql(r"\dm+").splitlines()), 1)
        self.assertIn("name|text", self.psql(r"\d+ names"))

    def test_arrays_in_their_text_form(self):
        for condition, array, count in [
            ("name = any(%s)", ["n1", "n2", "a,b"], 2),
            ("name = any(%s::text[])", ["n1", "n2"], 2),
            ("name <> all(%s)", ["n1"], 7),
            ("tags && %s", ["a", "b"], 8),
            ("id = any(%s::int8[]) and id = any('{2,3}'::int8[])", "{1,2}", 1),
        ]:
            found = self.connection.execute(f"select count(*) from sales where {condition}", [array]).fetchone()
            self.assertEqual(found, (count,), condition)

    def test_copy_to_stdout(self):
        text = 'a,"b"\t\\\n'
        query = f"select id, '{text}' as text, '' as empty, null::text as nothing from sales where id < 3"
        for options in ["", "(format binary)"]:
            with self.connection.cursor().copy(f"copy ({query}) to stdout {options}") as copy:
                copy.set_types(["int8", "text", "text", "text"])
                self.assertEqual(list(copy.rows()), [(1, text, "", None), (2, text, "", None)])
        with self.connection.cursor().copy(f"copy ({query} limit 1) to stdout (format csv, header)") as copy:
            self.assertEqual(b"".join(copy), b'id,text,empty,nothing\n1,"a,""b""\t\\\n","",\n')

        lines = self.psql(r"\copy sales (id, name) to stdout csv header").splitlines()
        self.assertEqual(lines, ["id,name", *(f"{n},n{n}" for n in range(1, 9))])
        for statement in ["copy sales from stdin", "copy sales to stdout (quote 'x')"]:
            with self.assertRaises(psycopg.errors.FeatureNotSupported):
                self.connection.execute(statement)

    def test_jdbc(self):
        url = f"jdbc:postgresql://127.0.0.1:{self.server.port}/keld"
        command = ["java", "-Duser.timezone=Asia/Tokyo", "-cp", os.environ["JDBC_CLASS_PATH"], "SqlJdbc", url]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
        columns = "name,text,amount,numeric,at,timestamptz,tags,_text,_partition,int8,_value,text,_headers,text"
        found = [f"{n} {n}.5 2026-01-0{n}T12:00:00Z" for n in range(1, 8)]
        absent = "TABLE_CAT PKTABLE_CAT PKTABLE_CAT TABLE_CAT SCOPE FUNCTION_CAT PROCEDURE_CAT TYPE_CAT"
        privileges = ["sales,anna,SELECT", "amount,anna,SELECT"]
        metadata = ["public", *privileges, "true 2", *(f"{column} false" for column in absent.split())]
        self.assertEqual(
            done.stdout.splitlines(), ["sales", columns, *found, "1,2,3,4,5,6,7,8", *metadata], done.stderr
        )

    def test_grafanas_driver_and_kinds_of_statement(self):
        in_path = """quote_ident(table_schema) in (select trim(path[n]) from generate_series(1, 9) n,
            string_to_array(current_setting('search_path'), ',') path)"""
        columns = f"select quote_ident(column_name), data_type from information_schema.columns where {in_path}"
        expected = {
            "select current_setting('server_version_num')::int/100 as version": [[1600]],
            "select extversion from pg_extension where extname = 'timescaledb'": [],
            f"select quote_ident(table_name) from information_schema.tables where {in_path} order by 1": [
                ['"Web.Visits"'],
                ["sales"],
            ],
            """select quote_ident(table_name) as "table" from information_schema.tables
                where quote_ident(table_schema) not in ('information_schema', 'pg_catalog') order by 1""": [
                ['"Web.Visits"'],
                ["sales"],
            ],
            f"""{columns} and quote_ident(table_name) = '"Web.Visits"' and ordinal_position = 1""": [
                ['"userId"', "bigint"]
            ],
            f"{columns} and table_name = 'sales' and ordinal_position between 3 and 6 order by ordinal_position": [
                ["amount", "numeric"],
                ["at", "timestamp with time zone"],
                ["tags", "ARRAY"],
                ["owner", "text"],
            ],
            """select floor(extract(epoch from at)/86400)*86400 as "time", avg(amount), count(*) from sales
                where at between '2026-01-02T00:00:00.5Z' and '2026-01-03T00:00:00Z' group by 1 order by 1""": [
                [NEW_YEAR.timestamp() + 86400, 2.5, 1]
            ],
            "select at, name, amount::decimal(3, 1) from sales where id in ('1')": [
                ["2026-01-01T12:00:00Z", "n1", 1.5]
            ],
        }
        command = [os.environ["PGX"], f"postgresql://anna@127.0.0.1:{self.server.port}/keld", *expected]
        done = subprocess.run(command, capture_output=True, env={"TZ": "UTC"}, check=False, timeout=TIMEOUT_S)
        found = [json.loads(line) for line in done.stdout.splitlines()]
        self.assertEqual(found, [result for result in expected.values() for _ in range(2)], done.stderr)

    def test_psycopg_looks_up_types_in_a_nested_transaction(self):
        # SQLAlchemy does this when it connects.
        with self.connection.transaction():
            self.assertIsNone(TypeInfo.fetch(self.connection, "hstore"))
            self.assertEqual(TypeInfo.fetch(self.connection, "int8").oid, 20)
            with self.connection.transaction(force_rollback=True):
                self.assertEqual(self.connection.execute("select id from sales where id = 1").fetchall(), [(1,)])
            self.assertEqual(self.connection.info.transaction_status, psycopg.pq.TransactionStatus.INTRANS)

    def test_a_repeatable_block_keeps_its_snapshot_and_its_cursors(self):
        create("growing", [{"n": 1}, {"n": 2}, {"n": 3}])
        self.addCleanup(lambda: admin.delete_topics(["growing"])["growing"].result())
        self.connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        count = "select count(*) from growing"
        with self.connection.transaction():
            for binary in [False, True]:
                with self.connection.cursor("numbers", binary=binary) as cursor:
                    cursor.execute("select n from growing where n > %s and n < 9 order by n", [1])
                    self.assertEqual([cursor.fetchone(), cursor.fetchall(), cursor.fetchall()], [(2,), [(3,)], []])
                send("growing", {"n": 4})
                flush()
            self.assertEqual(self.connection.execute(count).fetchone(), (3,))
        self.assertEqual(self.connection.execute(count).fetchone(), (5,))
        with self.assertRaises(psycopg.errors.FeatureNotSupported):
            self.connection.execute("declare kept cursor with hold for select 1")

    def test_postgres_fdw_imports_and_joins_a_topic(self):
        local = start_postgres(type(self))
        local.execute(f"""create extension postgres_fdw;
            create server keld foreign data wrapper postgres_fdw
                options (host '127.0.0.1', port '{self.server.port}', dbname 'keld', fetch_size '3');
            create user mapping for current_user server keld options (user 'anna');
            import foreign schema public limit to (sales) from server keld into public""")
        for query, expected in {
            "select id from sales order by id": [(n,) for n in range(1, 9)],
            "select count(*), max(amount) from sales where name like 'n%' and at > '2026-01-03'": [(6, 8.5)],
            "select (select name from sales where id = n) from generate_series(1, 2) n": [("n1",), ("n2",)],
            "select tags, at from sales where id = 1": [(["a"], NEW_YEAR + datetime.timedelta(hours=12))],
        }.items():
            self.assertEqual(local.execute(query).fetchall(), expected, query)

    def test_a_driver_learns_the_time_zone(self):
        self.connection.execute("set time zone 'Asia/Tokyo'")
        for binary in [False, True]:
            (at,) = self.connection.execute("select at from sales where id = 1", binary=binary).fetchone()
            self.assertEqual(at.isoformat(), "2026-01-01T21:00:00+09:00")

    def test_a_pool_resets_a_session(self):
        for reset in ["discard all", "select pg_advisory_unlock_all(); close all; unlisten *; reset all"]:
            self.connection.execute("set bad_records = 'skip'; set statement_timeout = '100s'")
            self.connection.execute(reset)
            found = [self.connection.execute(f"show {it}").fetchone() for it in ["bad_records", "statement_timeout"]]
            self.assertEqual(found, [("fail",), ("3600000",)])

    def test_errors_and_warnings_reach_the_client(self):
        notices = []
        self.connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        with self.assertRaises(psycopg.errors.UndefinedTable):
            self.connection.execute("select * from missing where 1 = %s", [1])
        with self.assertRaisesRegex(psycopg.errors.DataException, "partition 0, offset 1"):
            self.connection.execute('select * from "Web.Visits"')
        self.connection.execute("set bad_records = 'skip'")
        self.assertEqual(self.connection.execute('select * from "Web.Visits"').fetchall(), [(1,)])
        self.assertIn("skipped 1 bad record", notices[0])

    def test_a_cancel_request_stops_the_query_and_keeps_the_session(self):
        canceled = threading.Event()

        def cancel_until_done():
            eventually("the cancellation", lambda: self.connection.cancel_safe() or canceled.is_set())

        canceller = threading.Thread(target=cancel_until_done)
        canceller.start()
        with self.assertRaises(psycopg.errors.QueryCanceled):
            try:
                self.connection.execute(ENDLESS)
            finally:
                canceled.set()
                canceller.join()
        self.assertEqual(self.connection.execute("select 1").fetchall(), [(1,)])

    def test_a_closed_connection_stops_the_query(self):
        server = Server()
        self.addCleanup(server.close)
        connection = server.connect()
        threads = Path(f"/proc/{query_process(server)}/task")

        def is_busy():
            states = []
            for thread in os.listdir(threads):
                # A thread can end between the listing and the read.
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    states.append((threads / thread / "stat").read_text().rpartition(")")[2].split()[0])
            return "R" in states

        connection.pgconn.send_query(ENDLESS.encode())
        eventually("the query to run", is_busy)
        with socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
            duplicate.shutdown(socket.SHUT_WR)
            duplicate.settimeout(TIMEOUT_S)
            while duplicate.recv(4096):
                pass
        connection.close()
        eventually("the query to stop", lambda: not is_busy())

    def test_a_query_that_outgrows_its_memory_stops_neither_the_server_nor_its_views(self):
        server = Server("--memory-limit", "16")
        self.addCleanup(server.close)
        with server.connect() as connection:
            with self.assertRaisesRegex(psycopg.Error, r"the results of replace\(\)"):
                connection.execute("select length(replace(repeat('x', 30000), 'x', repeat('y', 30000)))")
            unmatched = "select length(replace(repeat('x', 30000), 'z', repeat('y', 30000)))"
            self.assertEqual(connection.execute(unmatched).fetchall(), [(30000,)])
        paths = "select string_agg(repeat('x', 200), ',') over (order by value) path from generate_series(1, 8000)"
        with self.assertRaises(psycopg.OperationalError), server.connect() as connection:
            before = query_process(server)
            connection.execute(f"select max(length(path)) from ({paths}) t")
        with server.connect() as connection:
            self.assertEqual(connection.execute("select count(*) from sales").fetchall(), [(8,)])
        self.assertIsNone(server.process.poll())
        self.assertNotEqual(query_process(server), before)

    def test_an_oversized_message_is_refused(self):
        with socket.socket(fileno=os.dup(self.connection.fileno())) as duplicate:
            duplicate.settimeout(TIMEOUT_S)
            duplicate.sendall(b"Q" + struct.pack(">I", 1 << 29) + b" " * (1 << 20))
            self.assertIn(b"limit of 1024 KiB", duplicate.recv(4096))
        self.connection.close()

    def test_tls(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        subprocess.run([KELD, "cert", "--dir", directory, "--host", "127.0.0.1"], check=True, capture_output=True)
        server = Server("--tls-certificate", f"{directory}/node.pem", "--tls-key", f"{directory}/node.pem")
        self.addCleanup(server.close)
        with server.connect(sslmode="verify-full", sslrootcert=f"{directory}/ca.pem") as connection:
            self.assertEqual(connection.execute("select count(*) from sales").fetchall(), [(8,)])
        self.assertIn(
            b"PEM",
            run("--serve", "--tls-certificate", f"{directory}/ca.pem", "--tls-key", f"{directory}/ca.pem").stderr,
        )

    def test_a_cluster_without_authentication_is_not_exposed_by_accident(self):
        self.assertIn("--allow-anonymous", error("", "--serve", "--listen", "0.0.0.0:0"))
