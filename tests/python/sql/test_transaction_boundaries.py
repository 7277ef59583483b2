"""Views and queries show whole transactions, and a REPEATABLE READ block has one snapshot."""

import concurrent.futures
import time

import psycopg
from captured_database import PORT, CapturedDatabase, published_states
from confluent_kafka import Producer
from support import BOOTSTRAP, TIMEOUT_S, create, eventually, flush, send
from test_dialect import start_postgres
from view_support import ViewTest, keld

# The source writes a transaction with this many changes in several Kafka transactions.
LARGE = 12_000


class TransactionBoundaries(ViewTest):
    def results_during(self, write, query):
        """The distinct results of `query` while `write` runs."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writing = pool.submit(write)
            results = {tuple(self.sql(query))}
            while not writing.done():
                results.add(tuple(self.sql(query)))
            writing.result()
        return results

    def test_no_order_lacks_its_customer(self):
        def insert(first, last):
            ids = f"select id, id from generate_series({first}, {last}) id"
            return f"insert into orders {ids}; insert into customers {ids}"

        schema = f"""create table orders (id int primary key, customer int);
            create table customers (id int primary key, n int); {insert(1, 100)}"""
        postgres = start_postgres(type(self), "127.0.0.1", PORT)
        shop = CapturedDatabase(postgres, "shop", schema, ["orders", "customers"], partitions=3)
        self.addCleanup(shop.close)
        orders, customers = shop.tables.values()
        views = {
            "orphans": f"select o.id from {orders} o left join {customers} c on o.customer = c.id where c.id is null",
            "ordered": f"select 1 k, count(*) n from {orders}",
            "known": f"select 1 k, count(*) n from {customers}",
            "excess": "select o.n - c.n n from ordered o join known c on o.k = c.k",
        }
        for name, query in views.items():
            self.sql(f"create materialized view {name} as {query}", f"wait for {name}")
            self.addCleanup(self.sql, f"drop materialized view {name}")

        def write():
            for first in range(200, 400, 10):
                shop.execute(insert(first, first + 9))
            shop.execute(insert(1000, 1000 + LARGE))
            shop.await_source()

        difference = f"select (select count(*) from {orders}) - (select count(*) from {customers})"
        self.assertEqual(self.results_during(write, difference), {((0,),)})

        # The views are now in the middle of the large transaction, or about to begin it.
        self.stop_server()
        self.start_server()
        shop.execute("insert into orders values (-1, -1)")
        shop.await_source()
        self.assertEqual([self.current("orphans"), self.current("excess")], [[(-1,)], [(1,)]])
        self.assertEqual(list(published_states("orphans")), [[{"id": -1}]])
        self.assertEqual({row["n"] for (row,) in published_states("excess")}, {0, 1})

    def test_a_query_sees_whole_kafka_transactions(self):
        for topic in ["debits", "credits"]:
            create(topic, [{"cents": 0}], partitions=2)
        writer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "transfers", "linger.ms": 0})
        writer.init_transactions(TIMEOUT_S)

        def write():
            for _ in range(40):
                writer.begin_transaction()
                for partition in range(2):
                    writer.produce("debits", b'{"cents":-1}', partition=partition)
                    writer.produce("credits", b'{"cents":1}', partition=partition)
                writer.commit_transaction(TIMEOUT_S)

        total = "select sum(cents) from (select cents from debits union all select cents from credits) t"
        self.assertEqual(self.results_during(write, total), {((0,),)})

    def test_a_repeatable_block_has_one_snapshot_of_topics_and_views(self):
        def write(key, n):
            send("stock", {"n": n}, key)
            flush()

        create("stock")
        write("a", 1)
        self.sql("create materialized view copied as select n from latest(stock)", "wait for copied")
        create("other", [{"n": 1}])
        with self.server.connect() as block:
            block.execute("begin isolation level repeatable read; select * from other")
            write("a", 2)
            write("b", 3)
            self.assertEqual(self.current("copied"), [(2,), (3,)])
            for table in ["stock", "latest(stock)", "copied"]:
                self.assertEqual(block.execute(f"select n from {table}").fetchall(), [(1,)], table)

    def test_a_repeatable_block_fails_if_compaction_has_taken_its_rows(self):
        create("prices", config={"cleanup.policy": "compact", "max.compaction.lag.ms": "100"})
        for key in "ab":
            send("prices", {"n": 1}, key)
        flush()
        with self.server.connect() as block:
            block.execute("begin isolation level repeatable read; select * from latest(prices)")
            # A scan expects no compaction within the first second of its snapshot.
            old_at = time.monotonic() + 1
            send("prices", {"n": 2}, "a")
            flush()

            def is_compacted():
                send("prices", {"n": 1}, "b")
                flush()
                values = keld("consume", "prices", "-o", "beginning", "-e", "-f", "%k%s\n")
                return 'a{"n": 1}' not in values and time.monotonic() > old_at

            eventually("a compaction", is_compacted)
            with self.assertRaisesRegex(psycopg.Error, "compaction may have removed rows"):
                block.execute("select * from latest(prices)")

    def test_a_rollback_undoes_set(self):
        def zone_after(statements):
            return self.sql(statements, "show timezone")[0][0]

        self.assertEqual(zone_after("begin; set timezone = 'Asia/Tokyo'; rollback"), "UTC")
        self.assertEqual(zone_after("begin; set timezone = 'Asia/Tokyo'; savepoint a; reset timezone"), "UTC")
        self.assertEqual(zone_after("savepoint b; rollback to a"), "Asia/Tokyo")
        self.assertEqual(zone_after("commit; begin; reset timezone; rollback"), "Asia/Tokyo")
        self.assertEqual(zone_after("begin; reset timezone; commit"), "UTC")
