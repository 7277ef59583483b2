"""Queries and views follow the types in the source's catalog."""

from decimal import Decimal

from captured_database import PORT, CapturedDatabase, comparable
from support import eventually
from test_dialect import start_postgres
from view_support import ViewTest

SCHEMA = """create extension citext;
    create table users (id int primary key, email citext, name text);
    insert into users values (1, 'Anna@x', 'anna@x'), (2, 'anna@X', 'anna@X'), (3, 'bob@x', 'b'), (4, 'Carl@x', 'c')"""
QUERIES = [
    "select id from {users} where email = 'ANNA@x'",
    "select id from {users} where email in ('BOB@X', 'nobody') or email > 'C'",
    "select id from {users} where email like 'A%' and email ~ '^AN'",
    "select id from {users} where email = name",
    "select a.id, b.id other from {users} a join {users} b on a.email = b.email",
    "select lower(email) email, count(*) n from (select email, id from {users}) u group by u.email",
    "select count(distinct email) n, lower(max(email)) high from {users}",
]


class CapturedTypes(ViewTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.postgres = start_postgres(cls, "127.0.0.1", PORT)

    def test_a_view_follows_a_decimal_that_gains_places(self):
        schema = "create table fees (id int primary key, price numeric(8, 2)); insert into fees values (1, 1.25)"
        bank = CapturedDatabase(self.postgres, "bank", schema, ["fees"], partitions=1)
        self.addCleanup(bank.close)
        self.sql(f"create materialized view prices as select id, price from {bank.tables['fees']}", "wait for prices")
        self.addCleanup(self.sql, "drop materialized view prices")

        bank.execute("alter table fees alter price type numeric(12, 3); update fees set price = 1.125")
        eventually("the wider value", lambda: self.sql("select price from prices") == [(Decimal("1.125"),)])

    def test_a_view_holds_the_values_of_its_widest_branch(self):
        schema = """create table costs (id int primary key, price numeric(8, 2), n bigint);
            insert into costs values (1, 1.25, 5000000000)"""
        firm = CapturedDatabase(self.postgres, "firm", schema, ["costs"], partitions=1)
        self.addCleanup(firm.close)
        for name, query in [
            ("united", "select price from {costs} union all select n from {costs}"),
            ("chosen", "select case when id > 1 then price else n end price from {costs}"),
            ("first", "select coalesce(nullif(price, 1.25), n) price from {costs}"),
        ]:
            self.sql(f"create materialized view {name} as {query.format(**firm.tables)}", f"wait for {name}")
            self.addCleanup(self.sql, f"drop materialized view {name}")
            expected = comparable(firm.execute(query.format(costs="costs")))
            self.assertEqual(comparable(self.sql(f"select * from {name}")), expected, query)

    def test_citext_ignores_case(self):
        shop = CapturedDatabase(self.postgres, "shop", SCHEMA, ["users"], partitions=1)
        self.addCleanup(shop.close)
        for number, query in enumerate(QUERIES):
            self.sql(f"create materialized view v{number} as {query.format(**shop.tables)}")
            self.addCleanup(self.sql, f"drop materialized view v{number}")
        shop.execute("update users set email = 'BOB@x' where id = 1; insert into users values (5, 'ANNA@X', 'a')")
        shop.await_source()

        for number, query in enumerate(QUERIES):
            expected = comparable(shop.execute(query.format(users="users")))
            self.assertEqual(comparable(self.sql(query.format(**shop.tables))), expected, query)
            self.assertEqual(comparable(self.sql(f"wait for v{number}", f"select * from v{number}")), expected, query)
        ordered = "select id from {users} order by email, id"
        self.assertEqual(self.sql(ordered.format(**shop.tables)), [(2,), (5,), (1,), (3,), (4,)])
