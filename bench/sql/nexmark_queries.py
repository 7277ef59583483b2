"""The Nexmark queries of the benchmark, in the dialects of Keld and Flink.

The queries and their numbers are those of the Nexmark suite for Flink (github.com/nexmark/nexmark,
Apache License 2.0), with column names in snake case. q6 is left out, because Flink cannot run it.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Query:
    name: str
    kind: str
    # The result's columns. The types are valid in DuckDB, and in Flink with `STRING` for `VARCHAR`.
    columns: dict[str, str]
    keld: str
    flink: str
    # The primary key of a result that is updated. A result without one is append-only.
    key: tuple[str, ...] = ()
    # The topics whose events the query processes, and those that are loaded before the first event.
    streams: tuple[str, ...] = ("bid",)
    lookups: tuple[str, ...] = ()
    has_windows: bool = False
    # Whether Keld needs a materialized view, although no row of the result is updated.
    stores_join: bool = False

    @property
    def is_materialized(self) -> bool:
        return bool(self.key) or self.stores_join


def _columns(**names_by_type: str) -> dict[str, str]:
    types = {"time": "TIMESTAMP(3)", "text": "VARCHAR", "money": "DECIMAL(23, 3)", "integer": "BIGINT"}
    return {name: types[kind] for kind, names in names_by_type.items() for name in names.split()}


_RANKS = {1: "price < 10000", 2: "price >= 10000 AND price < 1000000", 3: "price >= 1000000"}


def _by_rank(aggregate: str, noun: str) -> str:
    """An aggregate over all bids, and over each price range."""
    ranks = [f"{aggregate} FILTER (WHERE {condition}) AS rank{rank}_{noun}" for rank, condition in _RANKS.items()]
    return ", ".join([f"{aggregate} AS total_{noun}", *ranks])


def _rank_names(*nouns: str) -> str:
    return " ".join(f"{prefix}_{noun}" for noun in nouns for prefix in ["total", "rank1", "rank2", "rank3"])


def _window(function: str, table: str, *seconds: int) -> tuple[str, str]:
    keld = ", ".join(f"INTERVAL '{count} seconds'" for count in seconds)
    flink = ", ".join(f"INTERVAL '{count}' SECOND" for count in seconds)
    return f"{function}({table}, _time, {keld})", f"TABLE({function}(TABLE {table}, DESCRIPTOR(date_time), {flink}))"


# The parts that differ, in Keld's dialect and in Flink's. A record's timestamp is its `date_time`.
_PARTS = {
    "time": ("_time", "date_time"),
    "day": ("CAST(date_time AS DATE)", "DATE_FORMAT(date_time, 'yyyy-MM-dd')"),
    "minute": ("to_char(date_time, 'HH24:MI')", "DATE_FORMAT(date_time, 'HH:mm')"),
    "ten_seconds": ("INTERVAL '10 seconds'", "INTERVAL '10' SECOND"),
    "hopping_bids": _window("HOP", "bid", 2, 10),
    "bids": _window("TUMBLE", "bid", 10),
    "persons": _window("TUMBLE", "person", 10),
    "auctions": _window("TUMBLE", "auction", 10),
    "sessions": (
        "SESSION(bid, _time, INTERVAL '10 seconds', bidder)",
        "TABLE(SESSION(TABLE bid PARTITION BY bidder, DESCRIPTOR(date_time), INTERVAL '10' SECOND))",
    ),
    "auction_table": ("latest(auction)", "auction"),
    "side_table": ("latest(side)", "side"),
    "channel_id": (
        "(regexp_match(url, '(&|^)channel_id=([^&]*)'))[2]",
        "REGEXP_EXTRACT(url, '(&|^)channel_id=([^&]*)', 2)",
    ),
    **{f"dir{n}": (f"split_part(url, '/', {n + 3})", f"SPLIT_INDEX(url, '/', {n + 2})") for n in (1, 2, 3)},
}


def _dialects(text: str) -> tuple[str, str]:
    keld, flink = (text.format(**{name: part[index] for name, part in _PARTS.items()}) for index in (0, 1))
    return keld, flink


def _top(columns: str, over: str, source: str, limit: int) -> str:
    return f"(SELECT {columns}, row_number() OVER ({over}) AS place FROM {source}) t WHERE place <= {limit}"


_EUROS = "CAST(0.908 AS DECIMAL(4, 3)) * price"
_BID = "auction, bidder, price, channel, url, date_time, extra"
_BID_COLUMNS = _columns(integer="auction bidder price", text="channel url extra", time="date_time")
_VALID_BIDS = "auction a JOIN bid b ON a.id = b.auction AND b.date_time BETWEEN a.date_time AND a.expires"
_DISTINCT_COUNTS = f"""{_by_rank("count(*)", "bids")}, {_by_rank("count(DISTINCT bidder)", "bidders")},
    {_by_rank("count(DISTINCT auction)", "auctions")}"""
_DISTINCT_NAMES = _rank_names("bids", "bidders", "auctions")

_Q1 = f"SELECT auction, bidder, {_EUROS} AS price, date_time, extra FROM bid"
_Q2 = "SELECT auction, price FROM bid WHERE auction % 123 = 0"
_Q3 = """SELECT p.name, p.city, p.state, a.id FROM auction a JOIN person p ON a.seller = p.id
    WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA')"""
# Flink's average of integers is an integer, here and in q17.
_Q4 = f"""SELECT category, CAST(floor(avg(best)) AS BIGINT) AS avg_price
    FROM (SELECT max(b.price) AS best, a.category FROM {_VALID_BIDS} GROUP BY a.id, a.category) w GROUP BY category"""
_HOPS = """SELECT auction, count(*) AS num, window_start, window_end FROM {hopping_bids}
    GROUP BY auction, window_start, window_end"""
_Q5 = f"""SELECT a.auction, a.num FROM ({_HOPS}) a
    JOIN (SELECT max(num) AS most, window_start, window_end FROM ({_HOPS}) c GROUP BY window_start, window_end) m
    ON a.window_start = m.window_start AND a.window_end = m.window_end AND a.num >= m.most"""
_Q7 = """SELECT b.auction, b.price, b.bidder, b.date_time, b.extra FROM bid b
    JOIN (SELECT max(price) AS most, window_end FROM {bids} GROUP BY window_start, window_end) m
    ON b.price = m.most AND b.{time} BETWEEN m.window_end - {ten_seconds} AND m.window_end"""
_Q8 = """SELECT p.id, p.name, p.window_start
    FROM (SELECT id, name, window_start, window_end FROM {persons} GROUP BY id, name, window_start, window_end) p
    JOIN (SELECT seller, window_start, window_end FROM {auctions} GROUP BY seller, window_start, window_end) a
    ON p.id = a.seller AND p.window_start = a.window_start AND p.window_end = a.window_end"""
# In q9, q18 and q19, `extra` breaks ties, so that both engines choose the same rows.
_Q9 = "SELECT * FROM " + _top(
    """a.id, a.item_name, a.description, a.initial_bid, a.reserve, a.date_time, a.expires, a.seller, a.category,
    a.extra, b.bidder, b.price, b.date_time AS bid_time, b.extra AS bid_extra""",
    "PARTITION BY a.id ORDER BY b.price DESC, b.date_time, b.extra",
    _VALID_BIDS,
    1,
)
_Q10 = "SELECT auction, bidder, price, date_time, extra, {day} AS bid_day, {minute} AS bid_minute FROM bid"
_BIDS_BY_BIDDER = """SELECT bidder, count(*) AS bids, window_start, window_end FROM %s
    GROUP BY bidder, window_start, window_end"""
_Q13 = """SELECT b.auction, b.bidder, b.price, b.date_time, s.note
    FROM bid b JOIN {side_table} s ON b.auction % 10000 = s.id"""
_Q14 = f"""SELECT auction, bidder, {_EUROS} AS price, date_time, extra,
    CASE WHEN EXTRACT(HOUR FROM date_time) BETWEEN 8 AND 18 THEN 'dayTime'
        WHEN EXTRACT(HOUR FROM date_time) <= 6 OR EXTRACT(HOUR FROM date_time) >= 20 THEN 'nightTime'
        ELSE 'otherTime' END AS time_type,
    char_length(extra) - char_length(replace(extra, 'c', '')) AS c_count
    FROM bid WHERE {_EUROS} > 1000000 AND {_EUROS} < 50000000"""
_Q15 = f"SELECT {{day}} AS bid_day, {_DISTINCT_COUNTS} FROM bid GROUP BY {{day}}"
_Q16 = f"""SELECT channel, {{day}} AS bid_day, max({{minute}}) AS bid_minute, {_DISTINCT_COUNTS}
    FROM bid GROUP BY channel, {{day}}"""
_Q17 = f"""SELECT auction, {{day}} AS bid_day, {_by_rank("count(*)", "bids")}, min(price) AS min_price,
    max(price) AS max_price, CAST(floor(avg(price)) AS BIGINT) AS avg_price, sum(price) AS sum_price
    FROM bid GROUP BY auction, {{day}}"""
_Q18 = "SELECT * FROM " + _top(_BID, "PARTITION BY bidder, auction ORDER BY date_time DESC, extra", "bid", 1)
_Q19 = "SELECT * FROM " + _top(_BID, "PARTITION BY auction ORDER BY price DESC, extra", "bid", 10)
_Q20 = """SELECT b.auction, b.bidder, b.price, b.channel, b.url, b.date_time AS bid_time, b.extra AS bid_extra,
    a.item_name, a.description, a.initial_bid, a.reserve, a.date_time AS auction_time, a.expires, a.seller,
    a.category, a.extra AS auction_extra
    FROM bid b JOIN {auction_table} a ON b.auction = a.id WHERE a.category = 10"""
_Q21 = """SELECT auction, bidder, price, channel,
    CASE lower(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2' WHEN 'baidu' THEN '3'
        ELSE {channel_id} END AS channel_id
    FROM bid WHERE {channel_id} IS NOT NULL OR lower(channel) IN ('apple', 'google', 'facebook', 'baidu')"""
_Q22 = "SELECT auction, bidder, price, channel, {dir1} AS dir1, {dir2} AS dir2, {dir3} AS dir3 FROM bid"

_WINDOW_COUNTS = _columns(integer="bidder bids", time="window_start window_end")

QUERIES = [
    Query(
        "q1",
        "currency conversion",
        _columns(integer="auction bidder", money="price", time="date_time", text="extra"),
        *_dialects(_Q1),
    ),
    Query("q2", "filter", _columns(integer="auction price"), *_dialects(_Q2)),
    Query(
        "q3",
        "join of two topics",
        _columns(text="name city state", integer="id"),
        *_dialects(_Q3),
        streams=("person", "auction"),
        stores_join=True,
    ),
    Query(
        "q4",
        "average of winning bids",
        _columns(integer="category avg_price"),
        *_dialects(_Q4),
        key=("category",),
        streams=("auction", "bid"),
    ),
    Query("q5", "hot items", _columns(integer="auction num"), *_dialects(_Q5), has_windows=True),
    Query(
        "q7",
        "highest bid",
        _columns(integer="auction price bidder", time="date_time", text="extra"),
        *_dialects(_Q7),
        has_windows=True,
    ),
    Query(
        "q8",
        "window join",
        _columns(integer="id", text="name", time="window_start"),
        *_dialects(_Q8),
        streams=("person", "auction"),
        has_windows=True,
    ),
    Query(
        "q9",
        "winning bids",
        _columns(
            integer="id initial_bid reserve seller category bidder price",
            text="item_name description extra bid_extra",
            time="date_time expires bid_time",
        ),
        *_dialects(_Q9),
        key=("id",),
        streams=("auction", "bid"),
    ),
    Query(
        "q10",
        "formatted times",
        _columns(integer="auction bidder price", time="date_time", text="extra bid_day bid_minute"),
        *_dialects(_Q10),
    ),
    Query("q11", "sessions", _WINDOW_COUNTS, *_dialects(_BIDS_BY_BIDDER % "{sessions}"), has_windows=True),
    Query("q12", "tumbling count", _WINDOW_COUNTS, *_dialects(_BIDS_BY_BIDDER % "{bids}"), has_windows=True),
    Query(
        "q13",
        "side input",
        _columns(integer="auction bidder price", time="date_time", text="note"),
        *_dialects(_Q13),
        lookups=("side",),
    ),
    Query(
        "q14",
        "calculation",
        _columns(integer="auction bidder c_count", money="price", time="date_time", text="extra time_type"),
        *_dialects(_Q14),
    ),
    Query(
        "q15",
        "distinct counts",
        _columns(text="bid_day", integer=_DISTINCT_NAMES),
        *_dialects(_Q15),
        key=("bid_day",),
    ),
    Query(
        "q16",
        "distinct counts by channel",
        _columns(text="channel bid_day bid_minute", integer=_DISTINCT_NAMES),
        *_dialects(_Q16),
        key=("channel", "bid_day"),
    ),
    Query(
        "q17",
        "grouped aggregates",
        _columns(text="bid_day", integer=f"auction {_rank_names('bids')} min_price max_price avg_price sum_price"),
        *_dialects(_Q17),
        key=("auction", "bid_day"),
    ),
    Query("q18", "last bid", _BID_COLUMNS, *_dialects(_Q18), key=("bidder", "auction")),
    Query("q19", "top 10", _BID_COLUMNS | _columns(integer="place"), *_dialects(_Q19), key=("auction", "place")),
    Query(
        "q20",
        "join",
        _columns(
            integer="auction bidder price initial_bid reserve seller category",
            text="channel url bid_extra item_name description auction_extra",
            time="bid_time auction_time expires",
        ),
        *_dialects(_Q20),
        lookups=("auction",),
    ),
    Query(
        "q21",
        "regular expression",
        _columns(integer="auction bidder price", text="channel channel_id"),
        *_dialects(_Q21),
    ),
    Query(
        "q22",
        "URL directories",
        _columns(integer="auction bidder price", text="channel dir1 dir2 dir3"),
        *_dialects(_Q22),
    ),
]
