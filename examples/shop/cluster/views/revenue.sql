CREATE MATERIALIZED VIEW revenue AS
  SELECT sku, count(*) AS orders, sum(cents) AS cents FROM sales GROUP BY sku;
