-- Ordinary reports of a shop, each after a line with its name. A name in braces is a source table.
-- order_totals
select count(*) as orders, count(shipped) as shipped, sum(freight) as freight, max(placed) as newest from {orders}
-- orders_by_status
select status, count(*) as orders, round(avg(freight), 2) as freight from {orders} group by status
-- open_orders
select id, customer_id, placed, due from {orders} where shipped is null and status not in ('cancelled', 'returned')
-- gross_freight
select id, round(freight * 1.19, 2) as gross from {orders}
-- invoices
select order_id, round(sum(price * quantity * (1 - discount)), 2) as total from {lines} group by order_id
-- revenue_by_local_day
select (o.placed at time zone 'Europe/Warsaw')::date as day, sum(l.price * l.quantity) as revenue
from {orders} o join {lines} l on l.order_id = o.id group by 1
-- buyers_by_month
select to_char(placed, 'YYYY-MM') as month, count(distinct customer_id) as buyers from {orders} group by 1
-- orders_by_week
select date_trunc('week', placed) as week, count(*) as orders from {orders} group by 1 order by 1
-- busy_hours
select extract(isodow from placed) as weekday, extract(hour from placed) as hour, count(*) as orders
from {orders} group by 1, 2
-- revenue_by_country_and_category
select c.country, p.category, sum(l.price * l.quantity) as revenue
from {lines} l join {orders} o on o.id = l.order_id join {customers} c on c.id = o.customer_id
join {products} p on p.id = l.product_id where o.status <> 'cancelled' group by 1, 2
-- orders_per_customer
select c.name, count(o.id) as orders, coalesce(sum(o.freight), 0) as freight
from {customers} c left join {orders} o on o.customer_id = c.id group by c.id, c.name
-- repeat_customers
select customer_id, min(placed) as first_order, max(placed) as last_order
from {orders} group by customer_id having count(*) > 3
-- unsold_products
select p.name from {products} p left join {lines} l on l.product_id = p.id where l.id is null
-- customers_without_orders
select name from {customers} c where not exists (select 1 from {orders} o where o.customer_id = c.id)
-- customers_with_returns
select name, email from {customers} where id in (select customer_id from {orders} where status = 'returned')
-- stock_value
select category, sum(stock * price) as worth, bool_or(stock < 10) as needs_reorder
from {products} where not discontinued group by category
-- price_bands
select case when price < 20 then 'low' when price < 60 then 'middle' else 'high' end as band, count(*) as products
from {products} group by 1
-- return_rate
select carrier, round(100.0 * count(*) filter (where status = 'returned') / nullif(count(*), 0), 1) as percent
from {orders} group by carrier
-- late_shipments
select id, shipped - due as days_late from {orders} where shipped > due
-- delivery_days
select carrier, round(avg(shipped - placed::date), 1) as days, sum(case when shipped <= due then 1 else 0 end) as on_time
from {orders} where shipped is not null group by carrier
-- email_domains
select lower(split_part(email, '@', 2)) as domain, count(*) as customers from {customers} group by 1
-- markets
select distinct upper(coalesce(country, 'unknown')) as country from {customers}
-- bought_together
select a.product_id as one, b.product_id as other, count(*) as orders
from {lines} a join {lines} b on a.order_id = b.order_id and a.product_id < b.product_id
group by 1, 2 having count(*) > 1
-- average_basket
with baskets as (select order_id, sum(price * quantity) as total, sum(quantity) as units from {lines} group by 1)
select round(avg(total), 2) as total, round(avg(units), 2) as units from baskets
-- best_sellers
select p.name, sum(l.quantity) as units from {lines} l join {products} p on p.id = l.product_id
group by p.name order by units desc, p.name limit 5
-- dearest_per_category
select category, name, price from (
  select *, row_number() over (partition by category order by price desc, id) as place from {products}
) ranked where place <= 2
-- last_order_per_customer
select distinct on (customer_id) customer_id, id, status from {orders} order by customer_id, placed desc, id
-- customer_ranks
select customer_id, rank() over (order by count(*) desc) as place,
  ntile(4) over (order by sum(freight), customer_id) as quartile
from {orders} group by customer_id
-- running_freight
select placed::date as day, sum(sum(freight)) over (order by placed::date) as freight from {orders} group by 1
-- monthly_growth
with months as (select date_trunc('month', placed)::date as month, count(*) as orders from {orders} group by 1)
select month, orders - lag(orders) over (order by month) as growth from months
-- category_shares
select category, round(100 * sum(stock * price) / sum(sum(stock * price)) over (), 2) as percent
from {products} group by category
-- above_average_price
select name, price from {products} p where price > (select avg(price) from {products} q where q.category = p.category)
-- freight_subtotals
select carrier, status, sum(freight) as freight from {orders} group by rollup (carrier, status)
-- overdue_orders
select id, due from {orders} where shipped is null and placed < now() - interval '30 days'
-- typical_order
select carrier, percentile_cont(0.5) within group (order by freight) as freight,
  mode() within group (order by status) as status
from {orders} group by carrier
-- assortment
select category, string_agg(name, ', ' order by name) as products from {products} group by category
-- cohorts
select extract(year from c.joined) as cohort, extract(year from age(o.placed::date, c.joined)) as years,
  count(distinct c.id) as buyers
from {customers} c join {orders} o on o.customer_id = c.id group by 1, 2
-- ledger
select 'goods' as account, sum(price * quantity) as amount from {lines}
union all select 'freight', sum(freight) from {orders}
-- lapsed_customers
select customer_id from {orders} where placed < '2025-04-01'
except select customer_id from {orders} where placed >= '2025-04-01'
-- placed_and_shipped
select day, coalesce(p.orders, 0) as placed, coalesce(s.orders, 0) as shipped
from (select placed::date as day, count(*) as orders from {orders} group by 1) p
full join (select shipped as day, count(*) as orders from {orders} where shipped is not null group by 1) s using (day)
