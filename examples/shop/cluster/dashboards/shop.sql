-- panel number: Revenue
SELECT (sum(cents) / 100.0)::decimal(18, 2) FROM revenue;

-- panel number: Orders
SELECT sum(orders) FROM revenue;

-- panel bar: Orders by product
SELECT p.name, r.orders FROM revenue r JOIN latest(products) p USING (sku) ORDER BY 2 DESC;

-- panel line: Requests per minute, by status
SELECT date_trunc('minute', _time) AS minute, attrs.status::text AS status, count(*) AS requests
FROM access WHERE _time > now() - INTERVAL '1 hour' GROUP BY 1, 2;

-- panel table: Latest critical events
SELECT ts, level, logger, msg FROM "app-critical" ORDER BY _time DESC LIMIT 5;
