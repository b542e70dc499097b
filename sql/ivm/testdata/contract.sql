-- The queries of TestOperatorContract. l and r are tables, and s is a stream with a watermark and late events.
-- A line may begin with "final:" for emit = 'on_window_close', or with "expiring:" for a retention.

select 1 as one
select id, v + 1 from l where b
select id, 12 / v from l
select id, g from l, generate_series(1, 3, v) g
select v from l union all select v from s
select distinct k, b from l
select v from l except all select v from r
select v from l intersect select v from s
select k, count(*), sum(v), min(d), max(c), count(distinct v) from l group by k
select k, b, count(*) from s group by rollup (k, b)
select k, sum(12 / v), 1 / (count(*) - 2) from l group by k
select k, string_agg(c, ',' order by id), percentile_disc(0.5) within group (order by v) from l group by k
select l.id, r.id from l join r using (k)
select l.id, r.id from l full join r on l.k = r.k and 12 / (l.v - r.v) > 2
select l.id, s.id from l left join s using (v)
select l.id, r.id from l full join r on array[l.v, null] = array[r.v, null]
select id from l where not exists (select from r where r.k = l.k)
select id, (select r.id from r where r.v = l.v) from l
select a.k, b.k from (select k, count(*) n from l group by k) a join (select k, count(*) n from r group by k) b using (n)
select id from l order by v, id limit 3
select * from (select id, k, rank() over (partition by k order by v) as place from l) x where place <= 2
select id, lag(v) over (partition by b order by id), sum(v) over (order by id rows 2 preceding) from l
select id, sum(12 / v) over (partition by k order by id) from l
select id, ntile(v) over (partition by k order by id) from l
select l.id, x.id from l left join lateral (select id from r where r.k = l.k and r.id <= l.id order by r.id desc limit 1) x on true
with recursive x (n) as (select v from l union select n - 1 from x where n > 3) select n from x
select s.id, l.v from s left join lookup(l) l on l.id = s.v
select k, count(*) from s where ts > now() at time zone 'UTC' - interval '20 seconds' group by k
select k, window_start, window_end, count(*) from session(s, ts, '4 seconds', k) group by 1, 2, 3
expiring: select time_bucket('5 seconds', ts) as bucket, k, sum(v) from s group by 1, 2
final: select window_start, k, count(*), sum(12 / v) from tumble(s, ts, '5 seconds') group by 1, 2
final: select window_start, window_end, max(v) from hop(s, ts, '5 seconds', '15 seconds') group by 1, 2
final: select window_start, window_end, count(distinct v) from cumulate(s, ts, '5 seconds', '15 seconds') group by 1, 2
final: select k, window_start, window_end, count(*) from session(s, ts, '4 seconds', k) group by 1, 2, 3
final: select id, lag(v) over (partition by k order by ts), sum(v) over (partition by k order by ts) from s
final: select id, lead(v) over (partition by k order by ts) from s
final: select id from deduplicate(s, ts, '6 seconds', k)
final: select a.id, b.id from s a join s b on a.k = b.k and b.ts between a.ts - interval '3 seconds' and a.ts
final: select a.id, b.id from s a left join s b on a.v = b.v and b.ts between a.ts + interval '1 second' and a.ts + interval '4 seconds'
final: select a.id, x.id from s a left join lateral (select id from s b where b.k = a.k and b.ts < a.ts order by b.ts desc limit 1) x on true
final: select * from s match_recognize (partition by k order by ts measures high.id as id pattern (low+ high) within interval '20' second define low as v < 3, high as v >= 3)
final: select id, lag(12 / v) over (partition by k order by ts), first_value(12 / (v - 1)) over (partition by k order by ts rows 2 preceding) from s
final: select id, lag(v, 1, 12 / v) over (partition by k order by ts), nth_value(id, v) over (partition by k order by ts rows 2 preceding) from s
final: select id, sum(v * 3e307::float8) over (partition by k order by ts), lag(id) over (partition by k order by ts) from s
final: select * from s match_recognize (partition by k order by ts measures high.id as id, 12 / first(low.v) as part pattern (low+ high) define low as 12 / (v - 1) <> 6, high as v >= 3)
final: select * from s match_recognize (order by ts measures match_number() as number, sum(12 / v) as parts all rows per match pattern (a b+) define b as 12 / prev(v - 2) > 12 / (v - prev(v)))
final: select a.id, x.id from s a left join lateral (select id from s b where b.k = a.k and b.ts > a.ts and b.ts <= a.ts + interval '2 seconds' order by b.ts limit 1) x on true
select id, sum(v * 3e307::float8) over (order by id), rank() over (order by v), row_number() over (partition by b order by v, id) from s
select id from l where v >= (select avg(v) from r having count(*) <> 3)
with recursive x (n) as (select v from s where id % 5 = 0 union select (l.id % 7)::int from x join l on l.v = x.n and 12 / l.v > 1) select n from x
with recursive x (id, depth) as (select id, 1 from l where id < 9 union all select r.id, depth + 1 from x join r on r.id / 3 = x.id and r.id > x.id) select * from x
final: select window_start, k, b, grouping(k, b), sum(12 / v) from tumble(s, ts, '5 seconds') group by window_start, rollup (k, b)
final: select distinct window_start, k from hop(s, ts, '5 seconds', '10 seconds')
final: select id from s order by ts
final: select id, window_end from (select *, row_number() over (partition by k, window_start order by v, id) place from session(s, ts, '4 seconds', k)) x where place = 1
final: select k, window_start, count(*) from session(s, ts, '4 seconds', k) where v > 1 group by 1, 2
final: select id, place from (select *, rank() over (partition by window_start order by v desc) place from tumble(s, ts, '10 seconds')) x where place <= 2 and 12 / v > 1
final: select id, place from (select *, dense_rank() over (partition by b, window_start order by k) place from tumble(s, ts, '10 seconds')) x where place = 2
select id, sum(v * 0.1::float8) over (), percent_rank() over (order by b), lead(k) over (order by b) from l
select id, sum(v * 3e307::float8) over (partition by b order by id rows between 1 preceding and 1 following) from l
select id, sum(v * 1e307::float8) over w, dense_rank() over w, lag(id) over w from l window w as (order by b)
select b, row_number() over (order by b) from l
select id, (select sum(12 / (r.v - l.v)) from r where r.b = l.b and r.id < l.id) from l
select id, (select 12 / r.v from r where r.b = l.b and r.id <> l.id limit 1) from l
select * from l match_recognize (partition by b order by id measures y.id as id pattern (x y+) define y as 12 / (v + x.v) > 1)
with recursive x (n) as (select v from l union all select n - 1 from x where n > 3) select 12 / (count(*) over () % 4), n from x
select id, exists (select from r where r.b = l.b and r.id > l.id), exists (select from r where r.b = l.b and 12 / (r.v - l.v) > 0) from l
with recursive x (n) as (select v from l union all select n - 1 from x where n > 3) select repeat('x', 110 + n / 2 * 9), n from x
