"""A view that has caught up equals its query, for random orders, updates, tombstones and kills."""

import os
import unittest

from support import (
    NEW_YEAR_MS,
    Server,
    assert_same_rows,
    create,
    eventually,
    flush,
    objects,
    seeded,
    send,
)

ROUNDS = int(os.environ.get("KELD_SQL_ROUNDS", "4"))

VIEWS = {
    "stream items": "select id, unnest(tags) as tag from orders where amount > 20 union all select id, 'none' from orders where amount is null",
    "materialized view rich": "select _key, country, score * 2 as twice from latest(customers) where score > 3",
    "materialized view scores": """select country, count(*) n, sum(score) total, avg(score) mean, min(score) low, max(_key) last_key,
        count(distinct score) kinds, sum(price) filter (where score > 0) prices, avg(price) price, max(_time) changed
        from latest(customers) group by 1 having count(*) > 1""",
    "materialized view joined": "select o.id, c.country from orders o left join latest(customers) c on o.customer = c._key and c.score > 0",
    "materialized view pairs": """select a._key as one, b._key as other from latest(customers) a
        join latest(customers) b on a.country = b.country and a.score < b.score""",
    "materialized view sales": """select window_start, c.country, sum(o.amount) amount, min(o.amount) least
        from hop(orders, _time, interval '1 minute', interval '2 minutes') o join latest(customers) c on o.customer = c._key group by 1, 2""",
    "materialized view sizes": "select distinct n from (select country, count(*) n from latest(customers) group by 1)",
    "materialized view overall": "select count(*) n, max(total) best from scores",
}


class ViewsUnderFaults(unittest.TestCase):
    def write(self, random, first_id):
        def maybe(value):
            return None if random.random() < 0.1 else value

        for order_id in range(first_id, first_id + 150):
            options = {"partition": random.randrange(2), "timestamp": NEW_YEAR_MS + random.randrange(600_000)}
            key = f"c{random.randrange(25)}"
            if random.random() < 0.5:
                tags = random.choices("abc", k=random.randrange(3))
                send(
                    "orders",
                    {
                        "id": order_id,
                        "customer": maybe(key),
                        "amount": maybe(random.randrange(400) / 8),
                        "tags": maybe(tags),
                    },
                    **options,
                )
                continue
            customer = {
                "country": maybe(random.choice(["PL", "DE", "FR", "US"])),
                "score": maybe(random.randint(-5, 9)),
                "price": random.randrange(999) / 100,
            }
            send("customers", None if random.random() < 0.2 else customer, key, **options)
        flush()

    def test_views_equal_their_queries(self):
        random = seeded()
        create("orders", partitions=2)
        create("customers", partitions=3)
        servers = [Server("--failover-timeout", "6") for _ in range(2)]
        checker = Server("--failover-timeout", "6")
        for server in [*servers, checker]:
            self.addCleanup(server.close)
        connection = self.enterContext(checker.connect(options="-c statement_timeout=300000"))
        connection.execute("create table orders (id int, customer text, amount double, tags text[])")
        connection.execute("create table customers (country text, score int, price decimal(6, 2))")
        self.write(random, 0)
        for view, query in VIEWS.items():
            connection.execute(f"create {view} as {query}")
        eventually("all servers to run the views", lambda: all(view["servers"] == 3 for view in objects("show views")))
        for number in range(1, ROUNDS + 1):
            victim = random.choice(servers)
            self.write(random, number * 1000)
            victim.kill()
            self.write(random, number * 1000 + 500)
            # In every second round the other servers must take over.
            if number % 2:
                victim.start()
            else:
                self.check(connection)
                victim.start()
        self.write(random, -1000)
        self.check(connection)

    def check(self, connection):
        for view, query in VIEWS.items():
            name = view.split()[-1]
            connection.execute(f"wait for {name}")
            assert_same_rows(
                connection.execute(f"select * from {name}").fetchall(), connection.execute(query).fetchall(), name
            )
