"""Compares each report and destination with DuckDB's result over the shop's surviving input.

That input is the files, the database and the orders that the script has kept. No topic is part of it.
"""

import re
from collections import Counter
from decimal import Decimal

import duckdb
from processes import NotYet, eventually, require
from pyiceberg.table import StaticTable

from .shop import COUNT, EXAMPLE, SHELVES, SKU

INPUT = """
SET TimeZone = 'UTC';
CREATE TABLE products AS FROM read_csv('{example}/products.csv');
CREATE TABLE orders AS SELECT id, sku, count FROM read_csv('{files}/orders.csv', delim = ';');
CREATE VIEW sales AS SELECT id, sku, count, count * cents AS cents FROM orders JOIN products USING (sku);
CREATE TABLE access AS
  SELECT strptime(column3 || column4, '[%d/%b/%Y:%H:%M:%S%z]') AS time, column6::int AS status
  FROM read_csv('{files}/access.log', delim = ' ', quote = '"', header = false, all_varchar = true);
CREATE TABLE app AS
  SELECT it[1] AS time, it[2] AS logger, it[4] AS msg, it[3] = 'ERROR' OR it[2] = 'shop.refunds' AS is_critical
  FROM (SELECT split(unnest(split(rtrim(content, chr(10)), chr(10))), ' - ') AS it FROM read_text('{files}/app.log'));
CREATE TABLE stock (shelf int, sku text, count int)
"""

SALES = "SELECT id, sku, count, cents FROM sales"
STOCK = "SELECT shelf, sku, count FROM stock"

# Each query of Keld, with DuckDB's.
QUERIES = {
    "SELECT id, sku, count FROM orders": "FROM orders",
    SALES: SALES,
    "SELECT sku, orders, cents FROM revenue": "SELECT sku, count(*), sum(cents) FROM sales GROUP BY sku",
    "SELECT sku, shelves, count FROM shelves": SHELVES.format("stock"),
    'SELECT logger, msg FROM "app-critical"': "SELECT logger, msg FROM app WHERE is_critical",
    'SELECT msg FROM "app-normal" UNION ALL SELECT msg FROM "app-debug"': "SELECT msg FROM app WHERE NOT is_critical",
}

# For each panel of the dashboard, the columns that are compared, and DuckDB's query.
PANELS = {
    "Revenue": ("*", "SELECT (sum(cents) / 100)::decimal(18, 2) FROM sales"),
    "Orders": ("*", "SELECT count(*) FROM sales"),
    "Orders by product": ("*", "SELECT name, count(*) FROM sales JOIN products USING (sku) GROUP BY name"),
    "Requests per minute, by status": (
        "extract(epoch FROM minute)::bigint, status, requests",
        "SELECT epoch(date_trunc('minute', time))::bigint, status, count(*) FROM access GROUP BY 1, 2",
    ),
    # Events of one second have no order.
    "Latest critical events": (
        "extract(epoch FROM ts::timestamptz)::bigint",
        "SELECT epoch(strptime(time, '%Y-%m-%d %H:%M:%S %z'))::bigint FROM app WHERE is_critical ORDER BY 1 DESC LIMIT 5",
    ),
}


def compare(shop, cluster):
    """Waits until all is equal. The shop must be closed."""
    oracle = duckdb.connect(config={"threads": 1})
    oracle.execute(INPUT.format(example=EXAMPLE, files=shop.files))
    oracle.executemany("INSERT INTO orders VALUES (?, ?, ?)", [(it, SKU, COUNT) for it in shop.kept_orders])
    oracle.executemany("INSERT INTO stock VALUES (?, ?, ?)", postgres_rows(shop, "shop", STOCK))

    def equal(what, read, query):
        expected = comparable(oracle.sql(query).fetchall())
        assert expected, f"{query} has no rows"

        def check():
            found = comparable(read())
            require(found == expected, f"lacks {sample(expected - found)}, and has {sample(found - expected)} too")

        eventually(f"`{what}` equals DuckDB's result", check, interval=1)

    for query, expected in (QUERIES | panel_queries()).items():
        equal(query, lambda query=query: cluster.rows(query), expected)

    def ledger():
        # A keyed table keeps the keys that only lost records had.
        return [row for row in postgres_rows(shop, "copy", SALES) if row[0] not in shop.lost_orders]

    equal("copy", lambda: postgres_rows(shop, "copy", STOCK), STOCK)
    equal("ledger", ledger, SALES)
    equal("history/sales", lambda: iceberg_rows(shop, "sales", SALES), SALES)
    requests = "SELECT epoch(ts::timestamptz)::bigint, json(attrs) ->> 'status' FROM access"
    expected = "SELECT epoch(time)::bigint, status FROM access"
    equal("history/access", lambda: iceberg_rows(shop, "access", requests), expected)
    print(f"{cluster.name} equals DuckDB, with {oracle.sql('FROM sales').shape[0]} sales", flush=True)


def panel_queries():
    dashboard = (EXAMPLE / "cluster/dashboards/shop.sql").read_text()
    panels = dict(re.findall(r"-- panel \w+: (.*)\n([^;]*);", dashboard))
    assert panels.keys() == PANELS.keys(), panels.keys()
    return {f"SELECT {columns} FROM ({panels[title]}) panel": query for title, (columns, query) in PANELS.items()}


def postgres_rows(shop, database, query):
    return [line.split("|") for line in shop.postgres.sql(database, query)]


def iceberg_rows(shop, table, query):
    try:
        rows = StaticTable.from_metadata(str(shop.files / "history" / table)).scan().to_arrow()
    except FileNotFoundError as error:
        raise NotYet(error) from None
    return duckdb.connect(config={"threads": 1}).register(table, rows).sql(query).fetchall()


def comparable(rows):
    """A multiset of rows in which equal numbers are equal, whatever their type."""

    def plain(value):
        return Decimal(str(value)) if re.fullmatch(r"-?[\d.]+", str(value)) else value

    return Counter(tuple(map(plain, row)) for row in rows)


def sample(rows):
    return f"{rows.total()} rows ({'; '.join(' '.join(map(str, it)) for it in list(rows)[:5])})"
