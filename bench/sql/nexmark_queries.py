"""The Nexmark queries of the benchmark, in the dialects of Keld and Flink.

The queries and their numbers are those of the Nexmark suite for Flink (github.com/nexmark/nexmark,
Apache License 2.0), with column names in snake case.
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
    reads_auctions: bool = False
    has_windows: bool = False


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


_KELD_DAY = "CAST(date_time AS DATE)"
_FLINK_DAY = "DATE_FORMAT(date_time, 'yyyy-MM-dd')"

_Q1 = "SELECT auction, bidder, CAST(0.908 AS DECIMAL(4, 3)) * price AS price, date_time, extra FROM bid"
_Q2 = "SELECT auction, price FROM bid WHERE auction % 123 = 0"
_Q5 = "SELECT auction, window_start, window_end, count(*) AS num FROM {hop} GROUP BY auction, window_start, window_end"
_Q15 = f"""SELECT {{day}} AS bid_day, {_by_rank("count(*)", "bids")}, {_by_rank("count(DISTINCT bidder)", "bidders")},
    {_by_rank("count(DISTINCT auction)", "auctions")} FROM bid GROUP BY {{day}}"""
# Flink's average of integers is an integer.
_Q17 = f"""SELECT auction, {{day}} AS bid_day, {_by_rank("count(*)", "bids")}, min(price) AS min_price,
    max(price) AS max_price, CAST(floor(avg(price)) AS BIGINT) AS avg_price, sum(price) AS sum_price
    FROM bid GROUP BY auction, {{day}}"""
_Q20 = """SELECT b.auction, b.bidder, b.price, b.channel, b.url, b.date_time AS bid_time, b.extra AS bid_extra,
    a.item_name, a.description, a.initial_bid, a.reserve, a.date_time AS auction_time, a.expires, a.seller,
    a.category, a.extra AS auction_extra
    FROM bid b JOIN {auction} a ON b.auction = a.id WHERE a.category = 10"""

QUERIES = [
    Query(
        "q1",
        "currency conversion",
        _columns(integer="auction bidder", money="price", time="date_time", text="extra"),
        keld=_Q1,
        flink=_Q1,
    ),
    Query("q2", "filter", _columns(integer="auction price"), keld=_Q2, flink=_Q2),
    # Only the inner query of q5.
    Query(
        "q5",
        "hopping count",
        _columns(integer="auction num", time="window_start window_end"),
        keld=_Q5.format(hop="HOP(bid, _time, INTERVAL '2 seconds', INTERVAL '10 seconds')"),
        flink=_Q5.format(hop="TABLE(HOP(TABLE bid, DESCRIPTOR(date_time), INTERVAL '2' SECOND, INTERVAL '10' SECOND))"),
        has_windows=True,
    ),
    Query(
        "q15",
        "distinct counts",
        _columns(text="bid_day", integer=_rank_names("bids", "bidders", "auctions")),
        keld=_Q15.format(day=_KELD_DAY),
        flink=_Q15.format(day=_FLINK_DAY),
        key=("bid_day",),
    ),
    Query(
        "q17",
        "grouped aggregates",
        _columns(text="bid_day", integer=f"auction {_rank_names('bids')} min_price max_price avg_price sum_price"),
        keld=_Q17.format(day=_KELD_DAY),
        flink=_Q17.format(day=_FLINK_DAY),
        key=("auction", "bid_day"),
    ),
    Query(
        "q20",
        "join",
        _columns(
            integer="auction bidder price initial_bid reserve seller category",
            text="channel url bid_extra item_name description auction_extra",
            time="bid_time auction_time expires",
        ),
        keld=_Q20.format(auction="latest(auction)"),
        flink=_Q20.format(auction="auction"),
        reads_auctions=True,
    ),
]
