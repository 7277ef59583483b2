"""Generated views equal PostgreSQL's answers to their queries, through generated changes and restarts.

A view on the database alone must also never publish a state that PostgreSQL did not have.
KELD_SQL_MINUTES runs new seeds for that long, and KELD_SEED repeats one.
"""

import os
import time
from random import Random, SystemRandom

import psycopg
from captured_database import PORT, CapturedDatabase, comparable, published_states
from support import Server, admin, create, eventually, flush, send
from test_dialect import start_postgres
from view_support import ViewTest, keld

FIXED_SEEDS = [1]
KEYS = 12
TABLES = ["customers", "orders"]

# Every relation has these columns, so that any query can read any other.
COLUMNS = ["k", "tag", "n"]
WINDOW_CALLS = "count(*) events, sum(k) total, max(tag) tag"
SCHEMA = """create table customers (k int primary key, tag text, n int);
    create table orders (id int primary key, k int, tag text, n int, price numeric(8, 2), placed date);
    create table events (k int, tag text, n numeric, _time timestamp);
    insert into customers select k, 'a', k from generate_series(0, 5) k;
    insert into orders select k, k, 'b', k, k / 4.0, '2026-07-01' from generate_series(0, 5) k"""


def seeds():
    if "KELD_SEED" in os.environ:
        yield int(os.environ["KELD_SEED"])
    elif "KELD_SQL_MINUTES" in os.environ:
        end = time.monotonic() + 60 * float(os.environ["KELD_SQL_MINUTES"])
        while time.monotonic() < end:
            yield SystemRandom().randrange(1 << 32)
    else:
        yield from FIXED_SEEDS


class QueryGenerator:
    """Queries that are valid in both systems, once `{customers}` and the like are filled in."""

    def __init__(self, random):
        self.pick = lambda *choices: random.choice(choices)

    def table(self):
        return self.pick(
            "{customers}",
            "{orders}",
            "(select k, tag, price n from {orders})",
            "(select k, tag, placed - date '2026-07-01' n from {orders})",
        )

    def condition(self, alias):
        return self.pick("true", "true", "@.n > 2", "@.tag <> 'a' or @.n is null", "@.k % 2 = 0").replace("@", alias)

    def aggregate(self):
        return self.pick("count(*)", "count(a.n)", "sum(a.n)", "min(a.n)", "max(a.n)", "count(distinct a.n)")

    def of_one(self, relation):
        rows = f"{relation} a where {self.condition('a')}"
        ranked = f"select k, tag, n, row_number() over (partition by tag order by n, k) place from {rows}"
        return self.pick(
            f"select k, tag, n + 1 n from {rows}",
            f"select k, max(tag) tag, {self.aggregate()} n from {rows} group by k",
            f"select min(k) k, tag, {self.aggregate()} n from {rows} group by tag having count(*) > 1",
            f"select 0 k, min(tag) tag, {self.aggregate()} n from {rows}",
            f"select k, tag, n from ({ranked}) r where place <= 2",
        )

    def of_two(self, left, right):
        joined = f"{left} a {self.pick('inner', 'left', 'right')} join {right} b on a.k = b.k"
        return self.pick(
            f"select a.k, b.tag, a.n - b.n n from {joined} where {self.condition('a')}",
            f"select a.k, a.tag, a.n from {left} a left join {right} b on a.k = b.k where b.k is null",
            f"select min(a.k) k, b.tag, {self.aggregate()} n from {joined} group by b.tag",
            f"select k, tag, n from {left} a union all select k, tag, n from {right} b",
        )


class History:
    """One seed's database, topic of events and views, with the things that can happen to them."""

    def __init__(self, test, seed):
        self.test = test
        self.random = Random(seed)
        self.name = f"seed{seed}"
        self.database = CapturedDatabase(test.postgres, self.name, SCHEMA, TABLES, self.random.randint(1, 3))
        self.events = f"{self.name}_events"
        self.numbers = [None, *range(8)]
        self.event_numbers = list(self.numbers)
        self.second_server = None
        # The query of each view, as PostgreSQL runs it.
        self.views = {}
        # PostgreSQL's answers so far, for each view that reads only the database.
        self.states = {}

        create(self.events, partitions=2)
        self.send_events([[1, "a", 1]])
        queries = QueryGenerator(self.random)
        joined = self.create_view(queries.of_two(queries.table(), queries.table()))
        single = self.create_view(queries.of_one(queries.table()))
        # The two paths from the source must meet at the same transaction.
        self.create_view(queries.of_two(joined, self.random.choice([single, queries.table()])))
        self.create_view(queries.of_two("{events}", self.random.choice([single, queries.table()])))
        self.create_view(queries.of_one("{events}"))
        self.queries = queries

        self.stream = f"{self.name}_windows"
        windows = f"tumble({self.events}, _time, interval '2 seconds') group by window_start"
        options = "grace = '1 second', idle_timeout = '1 second'"
        test.sql(f"create stream {self.stream} with ({options}) as select {WINDOW_CALLS} from {windows}")

    def create_view(self, query):
        view = f"{self.name}_{len(self.views)}"
        print(f"{view}: {query}", flush=True)
        self.views[view] = query.format(events="events", **{it: it for it in TABLES})
        self.database.execute(f"create view {view} as {self.views[view]}")
        self.test.sql(f"create materialized view {view} as {query.format(events=self.events, **self.database.tables)}")
        if "{events}" not in query:
            self.states[view] = [self.expected(view)]
        return view

    def expected(self, view):
        return comparable(self.database.execute(f"select * from {view}"))

    def actual(self, view):
        return comparable(self.test.sql(f"wait for {view}", f"select * from {view}"))

    def statement(self):
        def literal(*choices):
            value = self.random.choice(choices)
            return "null" if value is None else repr(value)

        a, b = (self.random.randrange(KEYS) for _ in range(2))
        tag, n = literal("a", "b", "c", None), literal(*self.numbers)
        price, placed = literal(0.1, 0.2, 19.99, None), literal("2026-06-30", "2026-07-04", None)
        customer = f"insert into customers values ({a}, {tag}, {n}) on conflict do nothing"
        order = f"insert into orders values ({b}, {a}, {tag}, {n}, {price}, {placed}) on conflict do nothing"
        table = self.random.choice(TABLES)
        return self.random.choice(
            [
                *[f"{order}; {customer}", f"{customer}; {order}"] * 2,
                f"delete from customers where k = {a}; delete from orders where k = {a}",
                f"delete from {table} where k = {a}",
                f"update {table} set n = n - 1 where k = {a}; update {table} set n = n + 1 where k = {b}",
                f"update {table} set tag = {tag}, n = {n} where k >= {a}",
                f"update orders set k = {literal(a, None)}, price = {price} where id = {b}",
                f"update customers set k = {a} where k = {b} and not exists (select from customers where k = {a})",
            ]
        )

    def commit(self, statements):
        self.database.execute(statements)
        for view, states in self.states.items():
            states.append(self.expected(view))

    def change(self):
        """Commits transactions without waiting for the views, and sends events."""
        for _ in range(self.random.choice([1, 1, 5, 20])):
            self.commit("; ".join(self.statement() for _ in range(self.random.randint(1, 4))))
        choices = [[None, *range(KEYS)], ["a", "b", None], self.event_numbers]
        self.send_events([[self.random.choice(it) for it in choices] for _ in range(5)])

    def send_events(self, rows):
        """Their timestamps are out of order, and up to ten minutes late."""
        for row in rows:
            time_ms = int(time.time() * 1000) - self.random.choice([0, 3_000, 20_000, 600_000])
            event = dict(zip(COLUMNS, row, strict=True))
            send(self.events, event, partition=self.random.randrange(2), timestamp=time_ms)
            insert = "insert into events values (%s, %s, %s, to_timestamp(%s / 1000.0))"
            self.database.connection.execute(insert, [*row, time_ms])
        flush()

    def check(self):
        self.database.await_source()
        for view in self.views:
            self.test.assertEqual(self.actual(view), self.expected(view), view)

    def check_published_states(self):
        for view, states in self.states.items():
            position = 0
            for rows in published_states(view):
                state = comparable([row.get(it) for it in COLUMNS] for row in rows)
                self.test.assertIn(state, states[position:], f"a state of {view} after that of number {position}")
                position = states.index(state, position)

    def add_view(self):
        self.check()
        self.create_view(self.queries.of_one(self.random.choice([*self.states, self.queries.table()])))

    def truncate(self):
        table = self.random.choice(TABLES)
        self.commit(f"truncate {table}; {self.statement()}; {self.statement()}")

    def restart(self):
        self.test.stop_server()
        self.change()
        self.test.start_server()

    def kill(self):
        self.test.connection.close()
        self.test.server.kill()
        self.test.start_server()

    def toggle_second_server(self):
        if self.second_server:
            self.second_server.close()
        self.second_server = None if self.second_server else Server("--failover-timeout", "6")

    def pause_source(self):
        keld("pipe", "pause", self.name)
        self.change()
        keld("pipe", "resume", self.name)

    def widen_types(self):
        """The views are rebuilt with the new types, so their topics have no steps any more."""
        self.states.clear()
        column = self.random.choice(["customers alter n type bigint", "orders alter price type numeric(12, 3)"])
        print(column, flush=True)
        self.database.execute(
            f"drop view {', '.join(self.views)}; alter table {column}; alter table orders add note text;"
            + ";".join(f"create view {view} as {query}" for view, query in self.views.items())
        )
        if "bigint" in column:
            self.commit("update customers set n = n + 5000000000 where k % 2 = 0")
        self.commit("update orders set price = price + 0.125")
        self.event_numbers += [19.5, 0.1]
        self.send_events([[1, "a", 19.5]])
        self.change()
        self.database.await_source()
        for view in self.views:
            self.await_rows(view, self.expected(view))

    def await_rows(self, view, expected):
        def is_equal():
            try:
                actual = self.actual(view)
            except psycopg.DatabaseError as error:
                print(f"{view}: {error}", flush=True)
                return False
            if actual != expected:
                print(f"{view} lacks {expected - actual}, and has {actual - expected}", flush=True)
            return actual == expected

        eventually(f"the rows of {view}", is_equal)

    def check_windows(self):
        windows = "events group by date_bin('2 seconds', _time, '1970-01-01')"
        self.await_rows(self.stream, comparable(self.database.execute(f"select {WINDOW_CALLS} from {windows}")))

    def close(self):
        self.test.sql(f"drop stream {self.stream}")
        for view in reversed(self.views):
            self.test.sql(f"drop materialized view {view}")
        admin.delete_topics([self.events])[self.events].result()
        self.database.close()

    def run(self):
        events = [self.add_view, self.truncate, self.restart, self.kill, self.pause_source]
        events += [self.toggle_second_server] * 2
        self.random.shuffle(events)
        try:
            for event in events:
                print(event.__name__, flush=True)
                self.change()
                event()
                for _ in range(3):
                    self.change()
                    self.check()
        finally:
            if self.second_server:
                self.second_server.close()
        self.check_published_states()
        self.widen_types()
        self.check_windows()
        self.close()


class RandomViews(ViewTest):
    def test_views_equal_postgresql_after_each_transaction(self):
        self.postgres = start_postgres(type(self), "127.0.0.1", PORT)
        for seed in seeds():
            print(f"KELD_SEED={seed}", flush=True)
            History(self, seed).run()
