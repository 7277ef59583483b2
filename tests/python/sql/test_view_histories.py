"""Chains of views on a PostgreSQL database equal its queries, or say why not, through the random
transactions and migrations of the database copies, long pauses, kills and frozen brokers."""

import os
import signal
import sys
from pathlib import Path

import psycopg
from support import assert_same_rows, eventually, seeded
from test_dialect import start_postgres
from view_support import ViewTest, keld

sys.path.append(str(Path(__file__).parent.parent / "histories"))
from workloads import TABLES, PostgresWorkload

ROUNDS = int(os.environ.get("KELD_SQL_ROUNDS", "1"))
BROKER_PIDS = [int(pid) for pid in os.environ["BROKER_PIDS"].split()]
PORT = os.environ["POSTGRES_PORT"]

# Each view comes after those that it reads.
VIEWS = {
    "lines": "select i.id, i.n, o.code, o.n weight from {items} i join {orders} o on o.id = i.of_order",
    "by_code": "select code, count(*) items, sum(n + weight) total from lines group by 1",
    "ranked": "select code, rank() over (order by total) place from by_code",
    "by_day": "select placed::date as day, sum(cents) cents from {payments} group by 1",
}
SCHEDULED = "ranked"
SOURCES = [*TABLES, "payments"]
PAYMENTS = """create table payments (id int primary key, cents int, placed timestamp);
    insert into payments select n, n, '2026-07-01'::timestamp + n * interval '5 hours'
    from generate_series(1, 30) n"""


class Database:
    """The part of a server that a workload uses."""

    def __init__(self, connection):
        self.connection = connection

    def sql(self, _database, query):
        rows = self.connection.execute(
            f"select found::text from ({query}) q (found)", prepare=False
        )
        return [text for (text,) in rows]


class ViewHistories(ViewTest):
    def change(self, statements):
        print(statements[:200], flush=True)
        self.postgres.execute(statements, prepare=False)

    def expected(self, view):
        named = ", ".join(f"{name} as ({query})" for name, query in VIEWS.items())
        query = f"with {named} select * from {view}".format(
            **{it: it for it in SOURCES}
        )
        return self.postgres.execute(query, prepare=False).fetchall()

    def has_arrived(self, table):
        columns = {
            "items": "n, of_order",
            "orders": "n, code",
            "payments": "cents, placed::date",
        }
        query = f"select id, {columns[table]} from {{}} order by id"
        try:
            found = self.sql(query.format(f"latest(shop.public.{table})"))
        except psycopg.DatabaseError as error:
            print(f"{table} has not arrived: {error}", flush=True)
            return False
        return (
            found
            == self.postgres.execute(query.format(table), prepare=False).fetchall()
        )

    def await_tables(self):
        # An earlier state of a table can equal its last, so each gets a change that is new.
        self.change("update payments set cents = cents + 1")
        for table in TABLES:
            self.change(f"update {table} set n = n + 100 where id = 20")
        for table in SOURCES:
            eventually(table, lambda table=table: self.has_arrived(table))

    def check(self):
        self.await_tables()
        for view in VIEWS:
            eventually(view, lambda view=view: self.is_running(view))
            assert_same_rows(
                self.sql(f"wait for {view}", f"select * from {view}"),
                self.expected(view),
                view,
            )

    def is_running(self, view):
        if view == SCHEDULED:
            self.sql(f"refresh materialized view {view}")
        return self.status(view)["state"] == "running"

    def migrate(self):
        self.change(self.workload.migration())

    def replace_table(self):
        self.change(
            "create table fresh (like payments including all);"
            "insert into fresh select * from payments order by id offset 2;"
            "drop table payments; alter table fresh rename to payments"
        )

    def change_type(self):
        self.is_date = not self.is_date
        new_type = "date" if self.is_date else "timestamp"
        self.change(
            f"alter table payments alter placed type {new_type} using placed + interval '1 day'"
        )

    def rename_column(self):
        before = self.current("by_day")
        self.change("alter table payments rename cents to gross")
        self.assertIn(
            "cents of shop.public.payments was renamed", self.failure("by_day")
        )
        self.assertEqual(sorted(self.sql("select * from by_day")), before)
        self.change("alter table payments rename gross to cents")

    def pause_source(self):
        keld("pipe", "pause", "shop")
        self.migrate()
        for view in VIEWS:
            self.await_state(view, "waiting")
        keld("pipe", "resume", "shop")

    def trim_and_rebuild(self):
        keld("topic", "trim", "shop.public.payments", "--to", "latest", "--execute")
        with self.assertRaisesRegex(psycopg.DatabaseError, "rows may be missing"):
            self.sql("alter materialized view by_day rebuild")
        keld("pipe", "resync", "payments")
        self.await_tables()
        self.sql("alter materialized view by_day rebuild")

    def pause(self):
        self.stop_server()
        self.expire_offsets(self.random.choice([it for it in VIEWS if it != SCHEDULED]))
        self.migrate()
        self.start_server()

    def kill(self):
        self.connection.close()
        self.server.kill()
        self.start_server()

    def freeze_broker(self):
        pid = self.random.choice(BROKER_PIDS)
        os.kill(pid, signal.SIGSTOP)
        try:
            self.change(self.workload.transactions())
            self.await_tables()
        finally:
            os.kill(pid, signal.SIGCONT)

    def test_running_views_equal_postgresql(self):
        self.random = seeded()
        self.is_date = False
        self.postgres = start_postgres(type(self), "127.0.0.1", PORT)
        self.workload = PostgresWorkload(
            Database(self.postgres), "postgres", self.random
        )
        self.change(f"{self.workload.SCHEMA}; {self.workload.first_rows()}; {PAYMENTS}")
        for table in SOURCES:
            keld("topic", "create", f"shop.public.{table}", "-p", "2")
        settings = {
            "host": "127.0.0.1",
            "port": PORT,
            "user": "oracle",
            "database": "postgres",
        }
        settings["tables"] = ",".join(f"public.{table}" for table in SOURCES)
        flags = [f"-csource.{name}={value}" for name, value in settings.items()]
        keld("pipe", "create", "shop", "-csource=postgres", *flags)
        self.await_tables()

        tables = {table: f"latest(shop.public.{table})" for table in SOURCES}
        for view, query in VIEWS.items():
            options = "with (refresh = 'manual')" if view == SCHEDULED else ""
            self.sql(
                f"create materialized view {view} {options} as {query.format(**tables)}"
            )
        self.check()

        events = [
            self.migrate,
            self.replace_table,
            self.change_type,
            self.rename_column,
            self.pause,
            self.pause_source,
            self.trim_and_rebuild,
        ]
        if len(BROKER_PIDS) > 1:
            events += [self.migrate, self.kill, self.freeze_broker]
        for _ in range(ROUNDS):
            self.random.shuffle(events)
            for event in events:
                print(event.__name__, flush=True)
                self.change(self.workload.transactions())
                event()
                self.check()
