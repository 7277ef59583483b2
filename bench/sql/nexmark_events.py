"""Deterministic persons, auctions and bids that follow the Nexmark model (Tucker, Tufte, Papadimos and Maier).

There are 10,000 events per second of event time. Of every 50, one is a person, three are auctions
and 46 are bids. Half of the bids go to a hot auction, and three quarters come from a hot bidder.
"""

from kafka_clients import Record
from testbed import PARTITIONS, Testbed

# The column types are valid in Keld and in Flink, except that Flink spells `VARCHAR` as `STRING`.
TABLES = {
    "side": "id BIGINT, note VARCHAR",
    "person": """id BIGINT, name VARCHAR, email_address VARCHAR, credit_card VARCHAR, city VARCHAR, state VARCHAR,
        date_time TIMESTAMP(3), extra VARCHAR""",
    "auction": """id BIGINT, item_name VARCHAR, description VARCHAR, initial_bid BIGINT, reserve BIGINT,
        date_time TIMESTAMP(3), expires TIMESTAMP(3), seller BIGINT, category BIGINT, extra VARCHAR""",
    "bid": """auction BIGINT, bidder BIGINT, price BIGINT, channel VARCHAR, url VARCHAR,
        date_time TIMESTAMP(3), extra VARCHAR""",
}

_MACROS = """
    CREATE MACRO pick(i, salt, bound) AS (hash(i || salt) % bound::UBIGINT)::BIGINT;
    CREATE MACRO letters(i, salt, size) AS rpad('', size::INT, md5(i || salt));
    CREATE MACRO log_uniform_price(i, salt) AS round(100 * pow(10, pick(i, salt, 6000000) / 1e6))::BIGINT;
    CREATE MACRO event_time(event) AS TIMESTAMP '2026-01-01' + to_milliseconds(event // 10);
    -- The last event of each partition is a minute later, to close all earlier windows.
    CREATE MACRO closing(i, ordinary) AS to_minutes((i >= ordinary)::INT);
    CREATE MACRO iso(moment) AS strftime(moment, '%Y-%m-%dT%H:%M:%S.%g');
    -- With probability `hot_percent` the hot one of the current 100 IDs, or else one of the last `active`.
    CREATE MACRO recent_id(i, salt, newest, hot_percent, active) AS 1000 + CASE
        WHEN pick(i, salt || 'hot', 100) < hot_percent THEN newest // 100 * 100
        ELSE newest - pick(i, salt, least(active, newest + 1)) END;
"""

_SIDE = """
    SELECT i::TEXT, to_json({id: i, note: letters(i, 'note', 8)}), epoch_ms(event_time(0))
    FROM range(10000) AS numbers(i)"""

_PERSONS = """
    SELECT (1000 + i)::TEXT, to_json({
        id: 1000 + i,
        name: letters(i, 'name', 8 + pick(i, 'name', 8)),
        email_address: letters(i, 'user', 7) || '@' || letters(i, 'host', 5) || '.example',
        credit_card: letters(i, 'card', 19),
        city: ['Bend', 'Boise', 'Cheyenne', 'Kent', 'Phoenix', 'Portland'][1 + pick(i, 'city', 6)],
        state: ['AZ', 'CA', 'ID', 'OR', 'WA', 'WY'][1 + pick(i, 'state', 6)],
        date_time: iso(moment),
        extra: letters(i, 'extra', 100 + pick(i, 'extra', 50))
    }), epoch_ms(moment)
    FROM (SELECT i, event_time(i * 50) + closing(i, $ordinary) AS moment FROM range($total) AS numbers(i))"""

_AUCTIONS = """
    SELECT (1000 + i)::TEXT, to_json({
        id: 1000 + i,
        item_name: letters(i, 'name', 3 + pick(i, 'name', 17)),
        description: letters(i, 'description', 3 + pick(i, 'description', 97)),
        initial_bid: log_uniform_price(i, 'initial'),
        reserve: log_uniform_price(i, 'initial') + log_uniform_price(i, 'reserve'),
        date_time: iso(moment),
        expires: iso(moment + to_milliseconds(1 + pick(i, 'expires', 333))),
        seller: recent_id(i, 'seller', i // 3, 75, 1000),
        category: 10 + pick(i, 'category', 5),
        extra: letters(i, 'extra', 310 + pick(i, 'extra', 160))
    }), epoch_ms(moment)
    FROM (
        SELECT i, event_time(i // 3 * 50 + 1 + i % 3) + closing(i, $ordinary) AS moment
        FROM range($total) AS numbers(i))"""

_BIDS = """
    SELECT NULL, to_json({
        auction: recent_id(i, 'auction', i // 46 * 3 + 2, 50, 100),
        bidder: recent_id(i, 'bidder', i // 46, 75, 1000),
        price: log_uniform_price(i, 'price'),
        channel: CASE WHEN pick(i, 'known', 2) = 0
            THEN ['Apple', 'Baidu', 'Facebook', 'Google'][1 + pick(i, 'channel', 4)]
            ELSE 'channel-' || pick(i, 'channel', 10000) END,
        url: concat_ws('/', 'https://www.example.com', letters(i, 'a', 5), letters(i, 'b', 5), letters(i, 'c', 5),
            'item.htm?query=1' || if(pick(i, 'id', 10) > 0, '&channel_id=' || pick(i, 'channel', 10000), '')),
        date_time: iso(moment),
        extra: letters(i, 'extra', 54 + pick(i, 'extra', 28))
    }), epoch_ms(moment)
    FROM (
        SELECT i, event_time(i // 46 * 50 + 4 + i % 46) + closing(i, $ordinary) AS moment
        FROM range($total) AS numbers(i))"""


def generate(testbed: Testbed, bid_count: int) -> dict[str, list[Record]]:
    """Returns the records of each table in `TABLES`, oldest first."""
    testbed.duckdb.execute(_MACROS)
    rows = {"side": testbed.duckdb.execute(_SIDE).fetchall()}
    persons = bid_count // 46 + 1
    for table, query, total in [
        ("person", _PERSONS, persons),
        ("auction", _AUCTIONS, 3 * persons),
        ("bid", _BIDS, bid_count),
    ]:
        rows[table] = testbed.duckdb.execute(query, {"ordinary": total - PARTITIONS, "total": total}).fetchall()
    return {table: list(map(Record._make, found)) for table, found in rows.items()}
