-- With declared columns, a view can be created before the first sale.
CREATE TABLE sales (id text, sku text, count bigint, cents bigint);
