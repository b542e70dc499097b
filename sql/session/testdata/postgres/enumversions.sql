-- rollback and savepoints
create type m as enum ('a', 'b')
create table t(id int primary key, x m, xs m[])
insert into t values (1, 'a', '{a,b}')
begin
alter type m rename value 'a' to 'z'
select 'z'::m, x, xs, enum_range(x), row(x, xs), to_json(t) from t
savepoint s
alter type m rename value 'z' to 'q'
insert into t values (2, 'q', '{q}') returning *
rollback to s
insert into t values (3, 'z', '{z}')
select *, enum_range(x) from t order by id
select 'a'::m
rollback
select *, enum_range(x) from t order by id
begin
alter type m add value 'c'
select 'c'::m
rollback
select 'c'::m
begin
create type j as enum ('a')
create table ej(id int primary key, x j)
savepoint s
alter type j add value 'b'
alter type j rename value 'a' to 'q'
alter type j rename to k
rollback to s
select enum_range(null::j)
insert into ej values (1, 'b')
rollback

-- labels that exchange their names
create type m as enum ('a', 'b', 'c')
create domain d as m default 'a' check (value <> 'b')
create table t(id int primary key, x m default 'a' check (x <> 'b'), xs m[] default '{a,c}', y d, is_a bool generated always as (x = 'a'::m) stored)
create unique index on t (xs) where x = 'a'
create temp table tt(x m default 'b', check (x in ('b', 'c')))
insert into t(id) values (1)
alter table t add later m default 'b', add laters m[] default '{b}'
create view v as select id, x, 'a'::m as a, m 'b' as b, case x when 'a' then 1 end from t where x between 'a' and 'b' and xs @> '{a}'
prepare p(m) as select id, $1, x from t where x = $1
alter type m rename value 'a' to 'it''s'
alter type m rename value 'b' to 'a'
alter type m rename value 'it''s' to 'b'
select * from t
select * from v
execute p('b')
insert into t(id) values (2)
insert into t(id, x) values (2, 'a')
insert into t(id, xs, y) values (2, '{}', 'a')
insert into t(id, xs) values (2, '{a}') returning *
insert into tt default values returning *
insert into tt values ('b')
select 'b'::d::text
select 'a'::d
alter type m rename value 'c' to 'gone'
alter type m add value 'c' before 'b'
insert into t(id, x, xs) values (3, 'c', '{c,gone}')
execute p('c')
select * from t order by x, id
alter type m rename to n
select * from v
select column_name, column_default from information_schema.columns where table_name = 't' and table_schema = current_schema and column_name in ('x', 'later') order by 1
drop table tt

-- expressions keep the labels
create type m as enum ('a', 'b', 'c')
create table t(id int primary key, x m, xs m[])
insert into t values (1, 'a', '{a,b}'), (2, 'c', '{c}'), (3, null, null)
select x || xs, xs || x, xs || xs, array_append(xs, 'b'), array_remove(xs, 'a'), array_replace(xs, 'a', 'c'), array_to_string(xs, '-'), xs[1:1], xs::text[], xs::text::m[], to_jsonb(xs) from t
select array(select x from t order by id), (select max(x) from t), array_fill('b'::m, array[2]), concat('a'::m, '{b}'::m[]), format('%s %L', 'a'::m, 'b'::m), quote_literal('a'::m)
select lag(x, 1, 'b') over w, first_value(xs) over w, array_agg(x) over w from t window w as (order by id) order by id
select array_agg(x order by id), json_agg(x order by id), jsonb_object_agg(id, xs), mode() within group (order by x), percentile_disc(array[0.5]) within group (order by x), max(xs) from t
select u, n from t, unnest(xs) with ordinality as a(u, n)
select * from jsonb_to_record('{"x": "b", "xs": ["c"]}') as r(x m, xs m[])
select x, count(*) from t where x in ('a', 'c') or x = any (xs) group by rollup (x)
with recursive r(x) as (select 'a'::m union select t.x from t, r where t.x > r.x) select * from r
select * from (values ('a'::m), ('b')) v(x) full join t using (x)
select x + 1 from t
insert into t(id, x) values (4, 1)
alter table t alter x type text
alter table t alter x type m using x::m
create table u as select x, xs from t
select * from u
