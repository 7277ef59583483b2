"""Nexmark's queries run as views, and equal PostgreSQL's results after kills.

The queries follow the Nexmark suite for Flink (github.com/nexmark/nexmark, Apache License 2.0). Those
with bounded state there are streams here. q6, which Flink cannot run, is left out.
"""

import datetime
import unittest

from support import (
    NEW_YEAR_MS,
    Server,
    assert_same_rows,
    create,
    flush,
    seeded,
    send,
    wait_for_rows,
)
from test_dialect import start_postgres

TABLES = {
    "person": "id bigint, name text, city text, state text, date_time timestamptz",
    "auction": "id bigint, item text, seller bigint, category bigint, date_time timestamptz, expires timestamptz",
    "bid": "auction bigint, bidder bigint, price bigint, channel text, url text, date_time timestamptz, extra text",
    "side": "key bigint, value text",
}
PARTITIONS = {"person": 1, "auction": 1, "bid": 2, "side": 1}


def fixed_windows(table, slide_s, size_s):
    start = f"date_bin('{slide_s} s', date_time, '1970-01-01Z') - n * interval '{slide_s} s'"
    return f"""(select *, {start} window_start, {start} + interval '{size_s} s' window_end
        from {table}, generate_series(0, {size_s // slide_s - 1}) n)"""


# The relations that differ, in Keld's dialect and in PostgreSQL's.
RELATIONS = {
    "hop": ("hop(bid, date_time, interval '2 seconds', interval '10 seconds')", fixed_windows("bid", 2, 10)),
    "bids": ("tumble(bid, date_time, interval '10 seconds')", fixed_windows("bid", 10, 10)),
    "arrivals": ("tumble(bid, _time, interval '10 seconds')", fixed_windows("bid", 10, 10)),
    "people": ("tumble(person, date_time, interval '10 seconds')", fixed_windows("person", 10, 10)),
    "auctions": ("tumble(auction, date_time, interval '10 seconds')", fixed_windows("auction", 10, 10)),
    "sessions": (
        "session(bid, date_time, interval '10 seconds', bidder)",
        """(select *, min(date_time) over s window_start, max(date_time) over s + interval '10 s' window_end from (
            select *, count(*) filter (where gap > '10 s') over (partition by bidder order by date_time) number from (
                select *, date_time - lag(date_time) over (partition by bidder order by date_time) gap from bid
            ) a) b window s as (partition by bidder, number))""",
    ),
    "side": ("latest(side)", "side"),
}

RANKS = ["true", "price < 10000", "price >= 10000 and price < 1000000", "price >= 1000000"]


def by_rank(*calls):
    pairs = [(call, rank) for call in calls for rank in RANKS]
    return ", ".join(f"{call} filter (where {rank}) c{index}" for index, (call, rank) in enumerate(pairs))


COUNTS = by_rank("count(*)", "count(distinct bidder)", "count(distinct auction)")
DAY = "to_char(date_time, 'YYYY-MM-DD')"
HOPS = "select auction, count(*) num, window_start, window_end from {hop} h group by auction, window_start, window_end"
VALID_BIDS = "auction a join bid b on a.id = b.auction and b.date_time between a.date_time and a.expires"


def top(columns, over, source, limit):
    return f"select * from (select {columns}, row_number() over ({over}) place from {source}) t where place <= {limit}"


STATELESS = {
    "q1": "select auction, bidder, 0.908 * price euros, date_time, extra from bid",
    "q2": "select auction, price from bid where auction % 3 = 0",
    "q10": f"select auction, bidder, price, {DAY} dt, to_char(date_time, 'HH24:MI') hm from bid",
    "q13": "select b.auction, b.price, s.value from bid b join {side} s on b.auction % 10 = s.key",
    "q14": """select auction, 0.908 * price euros, length(extra) - length(replace(extra, 'c', '')) letters,
        case when extract(hour from date_time) between 8 and 18 then 'dayTime' else 'otherTime' end kind
        from bid where 0.908 * price > 1000000 and 0.908 * price < 50000000""",
    "q21": """select auction, price, case when lower(channel) = 'apple' then '0'
        else (regexp_match(url, '(&|^)channel_id=([^&]*)'))[2] end channel_id
        from bid where url ~ '(&|^)channel_id=' or lower(channel) = 'apple'""",
    "q22": "select auction, price, split_part(url, '/', 4) dir1, split_part(url, '/', 5) dir2 from bid",
}
WINDOWED = {
    "q5": f"""select a.auction, a.num from ({HOPS}) a
        join (select max(num) most, window_start, window_end from ({HOPS}) c group by window_start, window_end) m
        on a.window_start = m.window_start and a.window_end = m.window_end and a.num >= m.most""",
    "q7": """select b.auction, b.price, b.bidder, b.date_time from bid b
        join (select max(price) most, window_end from {bids} w group by window_start, window_end) m
        on b.price = m.most and b.date_time between m.window_end - interval '10 seconds' and m.window_end""",
    "q8": """select p.id, p.name, p.window_start
        from (select id, name, window_start, window_end from {people} w group by 1, 2, 3, 4) p
        join (select seller, window_start, window_end from {auctions} w group by 1, 2, 3) a
        on p.id = a.seller and p.window_start = a.window_start and p.window_end = a.window_end""",
    "q11": "select bidder, count(*) bids, window_start, window_end from {sessions} w group by 1, 3, 4",
    "q12": "select bidder, count(*) bids, window_start, window_end from {arrivals} w group by 1, 3, 4",
}
MATERIALIZED = {
    "q3": """select p.name, p.city, p.state, a.id from auction a join person p on a.seller = p.id
        where a.category = 10 and p.state in ('OR', 'ID', 'CA')""",
    "q4": f"""select category, avg(best) mean
        from (select max(b.price) best, a.category from {VALID_BIDS} group by a.id, a.category) w group by 1""",
    "q9": top("a.id, a.item, b.bidder, b.price", "partition by a.id order by b.price desc, b.date_time", VALID_BIDS, 1),
    "q15": f"select {DAY} dt, {COUNTS} from bid group by 1",
    "q16": f"select channel, {DAY} dt, max(to_char(date_time, 'HH24:MI')) hm, {COUNTS} from bid group by 1, 2",
    "q17": f"""select auction, {DAY} dt, {by_rank("count(*)")}, min(price) low, max(price) high, avg(price) mean,
        sum(price) total from bid group by 1, 2""",
    "q18": top("auction, bidder, price", "partition by bidder, auction order by date_time desc", "bid", 1),
    "q19": top("auction, bidder, price", "partition by auction order by price desc, date_time", "bid", 10),
    "q20": "select b.bidder, b.price, a.item from bid b join auction a on b.auction = a.id where a.category = 10",
}


def in_keld(query):
    return query.format(**{name: keld for name, (keld, _) in RELATIONS.items()})


def in_postgres(query):
    return query.format(**{name: postgres for name, (_, postgres) in RELATIONS.items()})


def instant(millis):
    return datetime.datetime.fromtimestamp(millis / 1000, datetime.UTC).isoformat()


class Nexmark(unittest.TestCase):
    def insert(self, table, row, **options):
        send(table, row, **options)
        self.postgres.execute(f"insert into {table} values ({', '.join(['%s'] * len(row))})", list(row.values()))

    def write(self, random, numbers):
        """Of ten events, one is a person, one an auction of that person, and the others are bids."""
        for number in numbers:
            millis = NEW_YEAR_MS + 250 * number
            newest = number // 10
            now = instant(millis)
            if number % 10 == 0:
                table = "person"
                row = {"id": newest, "name": f"p{newest}", "city": "Bend", "state": ["OR", "WY", "CA"][newest % 3]}
                row["date_time"] = now
            elif number % 10 == 1:
                table = "auction"
                row = {"id": newest, "item": f"i{newest}", "seller": newest, "category": 10 + newest % 2}
                row |= {"date_time": now, "expires": instant(millis + random.randrange(1, 9) * 1000)}
            else:
                table = "bid"
                row = {
                    "auction": max(newest - random.randrange(3), 0),
                    "bidder": random.randrange(20),
                    "price": int(10 ** random.uniform(2, 8)),
                    "channel": random.choice(["Apple", "channel-7"]),
                    "url": "https://www.example.com/a/b/item.htm?query=1" + random.choice(["", "&channel_id=7"]),
                    "date_time": now,
                    "extra": "".join(random.choices("abc", k=8)),
                }
            self.insert(table, row, timestamp=millis, partition=random.randrange(PARTITIONS[table]))
        flush()

    def expected(self, query):
        return self.postgres.execute(in_postgres(query)).fetchall()

    def test_views_equal_postgresql(self):
        random = seeded()
        self.postgres = start_postgres(type(self))
        server = Server("--failover-timeout", "6")
        self.addCleanup(server.close)
        with server.connect() as keld:
            for table, columns in TABLES.items():
                create(table, partitions=PARTITIONS[table], config={"retention.ms": "-1"})
                keld.execute(f"create table {table} ({columns})")
                self.postgres.execute(f"create table {table} ({columns})")
            for key in range(8):
                self.insert("side", {"key": key, "value": f"v{key}"}, key=str(key))
            self.write(random, range(100))

            for name, query in STATELESS.items():
                keld.execute(f"create stream {name} as {in_keld(query)}")
            for name, query in MATERIALIZED.items():
                keld.execute(f"create materialized view {name} as {in_keld(query)}")
            for name, query in WINDOWED.items():
                time = "_time" if name == "q12" else "date_time"
                keld.execute(f"create stream {name} with (time = '{time}', idle_timeout = '1 day') as {in_keld(query)}")

        for start in [100, 200]:
            with server.connect() as keld:
                keld.execute(f"wait for {random.choice([*WINDOWED, *MATERIALIZED])}")
            self.write(random, range(start, start + 50))
            server.kill()
            self.write(random, range(start + 50, start + 100))
            server.start()

        keld = self.enterContext(server.connect())
        for name, query in (STATELESS | MATERIALIZED).items():
            keld.execute(f"wait for {name}")
            wanted = self.expected(query)
            self.assertTrue(wanted, name)
            assert_same_rows(keld.execute(f"select * from {name}").fetchall(), wanted, name)

        def close_windows():
            later = NEW_YEAR_MS + 3_600_000
            for table in ["person", "auction", "bid"]:
                for partition in range(PARTITIONS[table]):
                    send(table, {"date_time": later}, timestamp=later, partition=partition)
            flush()

        for name, query in WINDOWED.items():
            wanted = self.expected(query)
            assert_same_rows(wait_for_rows(keld, name, len(wanted), close_windows), wanted, name)
