-- Queries that must give PostgreSQL's result on the table of test_dialect.py, one per line.

-- Numbers
select id / 2, id / 2.0, id % 3, mod(id, 3), -id, id * 3 - qty + 1, id * 7 / 2 % 4, sign(qty - 1), id ^ 2 from o
select price::int, (price::float8 + 0.4)::bigint, (-price)::int, price::numeric(5, 1)::int from o
select 2.5::int, 3.5::int, cast(-2.7 as int), 2147483647 + 1::bigint
select id from o where price::int = 3
select rank() over (order by id) - rank() over (order by id desc) from o order by id
select sum(id::int), sum(distinct qty), avg(qty), variance(price), every(ok) from o
select sum(id), min(name), avg(price) from o where id < 0
select sum(id) over (order by id * 2 range between 2 preceding and current row) from o order by id
select qty + 1, sum(id * 2), grouping(qty + 1) from o group by rollup (qty + 1) order by 1
select qty, id % 2 as odd, count(*) from o group by rollup (1, 2) order by 1, 2, 3
select qty, id % 2 as odd, count(*) from o group by 1, cube (2) order by 1, 2, 3
select qty, id % 2 as odd, count(*) from o group by grouping sets ((1, 2), (2), ()) order by 1, 2, 3
select qty + 1, sum(distinct id), sum(id) filter (where ok) from o group by qty + 1 having sum(id) > 3 order by qty + 1
select ok, sum(10 / (id - 1)) filter (where id <> 1), count(distinct 10 / (id - 1)) filter (where id <> 1) from o group by ok order by ok
select distinct on (qty + 1) qty + 1, id from o order by qty + 1, id

-- Text
select name similar to 'O%', name similar to 'O.*', name not similar to '(A|b)_+', name similar to '[^%A]%' from o
select 'a%' similar to 'a\%', 'ab' similar to 'a\%', 'a.b' similar to 'a.b', 'axb' similar to 'a.b'
select name::varchar(2), name || id, concat(name, null, id), name ilike 'o%' from o
select '{"a":{"b":1}}'::json->'a'->>'b', ('{"a":1}'::jsonb->>'a')::int + 1
select (j->'n')::text, (j->'n')::float8, (j->'o')::jsonb->>'x' from (select '{"n":5,"o":{"x":1}}'::jsonb j) x
select id from o where ok is distinct from true and id > 5
select id from o where id < 3 and name is not distinct from null or ok

-- Nulls
select name ~ '.*', name !~ '.*', name ~* '.*' from o
select qty not in (1, null) and qty in (2), qty in (1, null) and qty not in (null), qty in (1, null) from o

-- Time
select id from o where at - timestamptz '2026-01-01' > interval '5 days'
select id from o where at - timestamptz '2026-01-01' between interval '36 hours' and '4 days'
select id from o where timestamptz '2026-01-01' - at <= interval '-3 days'
select id from o where timestamptz '2026-02-05' - at > interval '1 month'
select interval '1 day' = interval '24 hours', interval '25 hours' > interval '1 day'
select greatest(at - timestamptz '2026-01-01', interval '3 days') from o
select extract(day from d), extract(hour from d), extract(epoch from d) from (select at - '2026-01-01'::timestamptz d from o) x
select (at - timestamptz '2026-01-01') / 2, interval '1 day' / 3, 1.5 * interval '1 day', at + qty * interval '1 hour' from o
select day + interval '1 hour', day - qty * interval '5 minutes', day + 1, date(at) from o
select id from o where at < '9999-12-31' and at > '0001-01-01' and at < date '9999-12-31' and at < timestamp '3000-01-01'
select timestamp '1500-01-01', coalesce(nullif(at, at), '9999-12-31'::timestamptz) from o
select id from o where at > '2026-01-03 12:00' and at < '2026-01-05T15:00Z' and day < '2026-02-04 12:00'::timestamp
select id from o where date_trunc('day', at) in ('2026-01-02', '2026-01-03') or date_trunc('day', at) = date '2026-01-07'
select id from o where at at time zone 'Asia/Tokyo' >= '2026-01-06'
select date(at at time zone 'Asia/Tokyo'), to_char(at at time zone 'Asia/Tokyo', 'DD HH24') from o
select to_char(at, 'FMDay, FMDD FMMonth YYYY "at" HH12:MI:SS.MS AM Q IW'), to_char(day, 'Mon yyyy-mm') from o
select to_timestamp('2026-03-04 10:05', 'YYYY-MM-DD HH24:MI'), to_date('04/03/2026', 'DD/MM/YYYY')
select d from generate_series(timestamptz '2026-01-01', timestamptz '2026-01-03', interval '1 day') d

-- Arrays
select id, t from o, unnest(tags) t
select id, x.t from o cross join lateral unnest(o.tags) as x(t)
select o.id, t from o join unnest(tags) t on t <> 'a'
select * from o, unnest(tags) t order by id, t
select t, u, count(*) from o, unnest(tags) t, unnest(string_to_array(name, 'o')) u group by 1, 2
select id from o where tags && array['b'] or id = any('{1, 3}') or name = any('{"bob ",NULL,"x\"y"}') or id = any('{}')

-- Subqueries
select id from o where qty = any (select qty from o where id = 3)
select id from o where price > all (select price from o where qty = 1)
select id from o where price >= all (select price from o i where i.qty = o.qty)
select qty from o group by qty having count(*) >= all (select count(*) from o group by qty)
select id from o where name not in (select name from o where id < 5) or id = 1
select id from o where exists (select 1 from o i where i.qty = o.qty having count(*) > 2)
select id from o where id in (select max(id) from o i where i.qty = o.qty)
select id, (select count(*) from o i where i.qty = o.qty having count(*) > 2) from o
select id from o where (select count(*) from o i where i.id = o.id + 8) = 0

-- Joins and set operations
select * from (select id, 1 a from o where id < 3) a full join (select id, 2 b from o where id in (2, 3)) b using (id)
select * from o right join (select id + 5 as id from o) b using (id) order by id
select id, a.id, b.id from o a full join (select id + 5 as id from o) b using (id)
select id, a.id, b.id from o a right join (select id + 5 as id from o) b using (id) where id > 9
select id, c.name from ((o a right join (select id + 5 as id from o) b using (id)) left join o c using (id))
select id, count(*) from o a left join o b using (id) where id > 1 group by id order by id
select a.name from o a join o b using (id) join o c using (id) order by id desc
select a.name from o a full join o b using (id) order by -id
select * from o a join (select id, 1 n from o) b using (id) where id > 8 order by id
select distinct id % 3 from o a join o b using (id) order by id % 3
select a.id, b.id from o a left join o b on a.id = b.qty and 2 = a.id
select a.id, b.id from o a right join o b on a.id = b.qty and b.ok where case when b.ok is not true then 2 >= a.qty end
select qty from o except all select qty from o where id < 3
select qty from o intersect all select qty from o where id < 3

-- Order
select * from (select id from o order by id desc) x limit 3
with x as (select id from o order by id desc) select * from x
select id from o order by id offset 2 fetch first 2 rows only
select id, (select count(*) from o u where u.price < o.price) from o
select id, (select sum(u.qty) from o u where u.name = o.name and u.id between o.id - 5 and o.id) from o
select id from o where qty > (select avg(u.qty) from o u where u.id < o.id and u.ok)

-- Functions that DataFusion has with another result
select percentile_cont(0.95) within group (order by id * id * 1000), percentile_cont(0.9) within group (order by price desc) from o
select ok, percentile_cont(0.3) within group (order by qty) filter (where id > 1) from o group by ok order by ok
select percentile_cont(0.5) within group (order by qty) from o where id < 0
select array_remove(array_agg(qty order by id), null) from o
select array_remove(array[1, 1, qty, null], qty), array_replace(array[id, id, 2], id, 9) from o order by id
select array_remove(array['a', 'a', 'b'], 'a'), array_length(array[]::int[], 1), array_length(array[1], 1)
select array[1, null] && array[null::int], array[1, null] @> array[null::int], array[1, null] @> array[1]
select a@>array[1::bigint] from (select array[id] a from o) t order by 1
select regexp_replace('price', 'price', '$5'), regexp_replace('a1', '\d', '[\&]'), regexp_replace('ab', '(a)', '\1$')
select '2026-01-01 23:59:59.6'::timestamp(0), '2026-01-01 23:59:59.1236'::timestamp(3), '2026-01-01 10:00'::timestamp(0)
select -2^2, -id^2^2, -(2^2), 1 - 2^2 from o order by id

-- Branches of different widths
select price::numeric(8, 2) from o union all select id + 5000000000 from o
select price::numeric(8, 2) from o union select (id + 5000000000)::numeric(20, 2) from o
select case when id > 2 then price::numeric(8, 2) else id + 5000000000 end from o
