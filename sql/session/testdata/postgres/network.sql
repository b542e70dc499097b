-- input and output
select '192.168.1.5'::inet, '192.168.1.5/24'::inet, '192.168.1.5/32'::inet, '010.001.000.009'::inet, '10/8'::inet, '10.1/23'::inet, '1.2.3.4.'::inet, '1.2.3.4/08'::inet
select '::'::inet, '::2'::inet, '::0.1.0.2'::inet, '::FFFF:0102:0304'::inet, '2001:DB8:0:0:1:0:0:1/64'::inet, '1:0:2:3:4:5:6:7'::inet, '1:2:3:4:5:6:1.2.3.4'::inet, '0::/0'::inet
select '10'::cidr, '10.1'::cidr, '128'::cidr, '128.1.2'::cidr, '192.168'::cidr, '224'::cidr, '224.0'::cidr, '225'::cidr, '240'::cidr, '1.2.3.4'::cidr, '10/24'::cidr, '0/0'::cidr
select '0xA'::cidr, '0x0a01'::cidr, '0XC0a8010/28'::cidr, '::1'::cidr, '2001:db8::/32'::cidr, '::ffff:1.2.3.0/120'::cidr
select '10.1'::inet
select '10/16'::inet
select ''::inet
select ' 1.2.3.4'::inet
select '1.2.3.4 '::inet
select '1.2.3.256'::inet
select '1.2.3.4.5'::inet
select '1.2.3.4/33'::inet
select '1.2.3.4/'::inet
select '1.2.3.4/-1'::inet
select '1.2.3.4/+8'::inet
select '1.2.3.4/8/8'::inet
select '0x0a'::inet
select '::1/129'::inet
select '::1/064'::inet
select 'fe80::1%eth0'::inet
select '1::2::3'::inet
select '1:2:3:4:5:6:7'::inet
select '12345::'::inet
select '10.0.0.1/8'::cidr
select '10.'::cidr
select '0x'::cidr
select '0x0a0b0c0d0'::cidr
select '::1/64'::cidr
create table t(a inet(4))

-- casts
select a::text, a::varchar, a::char(20), a::name, a::cidr, cidr(a), text(a), a::cidr::inet, a::cidr::text, a || '', format('%s', a), concat(a) from (values (inet '10.1.2.3'), ('10.1.2.3/16'), ('::1'), (null)) v(a)
select '10.0.0.1'::text::inet, '10'::varchar::cidr, inet('10.0.0.1'), cidr('10/8'), inet(cidr '10.0.0.1/32'), cidr '10.0.0.1/32' || '', text(cidr '10/8')
select 1::inet
select inet '1.2.3.4'::bigint
select inet '1.2.3.4' = '1.2.3.4'::text
select pg_typeof(coalesce(cidr '10/8', inet '1.1.1.1')), pg_typeof(case when true then cidr '10/8' else '11/8' end), greatest(cidr '10.0.0.1/32', inet '9.0.0.1')
select cidr '10.0.0.1/32' union select inet '10.0.0.1'
select to_json(inet '1.2.3.4'), to_jsonb(cidr '1.2.3.4'), json_build_object('a', array[cidr '1.2.3.4']), row(inet '1.2.3.4', cidr '1.2.3.4', array[cidr '1.2.3.4']), to_json(row(cidr '1.2.3.4'))
select * from jsonb_to_record('{"a": "10.0.0.1", "n": ["10/8"]}') as x(a inet, n cidr[])
select 'inet'::regtype::oid, format_type(650, null), 'cidr[]'::regtype

-- operators and functions
create table v(a inet)
insert into v values ('0.0.0.0/0'), ('10.0.0.0/8'), ('10.1.2.3/8'), ('10.1.0.0/16'), ('10.1.2.3'), ('11.0.0.0/7'), ('255.255.255.254/31'), ('::/0'), ('::ffff:10.1.2.3'), ('2001:db8::1/33'), ('2001:db8::/32'), (null)
select x.a, y.a, x.a < y.a, x.a = y.a, x.a << y.a, x.a <<= y.a, x.a >> y.a, x.a >>= y.a, x.a && y.a, inet_same_family(x.a, y.a) from v x, v y
select x.a, y.a, x.a & y.a, x.a | y.a, inet_merge(x.a, y.a) from v x, v y where family(x.a) = family(y.a)
select a, ~a, host(a), abbrev(a), abbrev(a::cidr), masklen(a), network(a), netmask(a), hostmask(a), broadcast(a), family(a), a + 1, 1 + a, a - -1, (a + 1) - a from v
select set_masklen(a, 9), set_masklen(a::cidr, 9), set_masklen(a, -1), set_masklen(a, 0) from v
select inet '1.2.3.4' & inet '::1'
select inet '1.2.3.4' - inet '::1'
select inet_merge('1.2.3.4', '::1')
select inet '255.255.255.255' + 1
select inet '0.0.0.0' - 1
select inet '1::' - inet '::'
select set_masklen(inet '1.2.3.4', 33)
select set_masklen(cidr '1.2.3.4', -2)
select min(a), max(a), min(a::cidr), count(distinct a::cidr), array_agg(a order by a desc) from v
select a, rank() over (order by a::cidr), lag(a) over (order by a), max(a) over (partition by family(a)) from v order by a
select a from v where a between '10.0.0.0/8' and '10.255.255.255' or a in ('::/0', '0.0.0.0/0') order by a desc
select a from v where a <<= any (array['10/8', '2001:db8::/32']::cidr[]) order by a

-- arrays
select '{10.0.0.1,NULL,::1/64}'::inet[], '{{10},{11}}'::cidr[], '{10.0.0.1/32}'::cidr[]::inet[], '{10.0.0.1/8}'::inet[]::cidr[], '{10.0.0.1}'::inet[]::text[]
select array[inet '10.0.0.2'] < array[inet '10.0.0.10'], '{10.0.0.1,::1}'::inet[] @> '{::1}', array_position('{::1,::2}'::inet[], '::2'), array[cidr '1.2.3.4', inet '::1'], array_to_string('{1.2.3.4}'::cidr[], ',')
select unnest('{10/8,::1}'::cidr[])
select '{10.0.0.1/8}'::cidr[]

-- tables, keys and indexes
create table nets(n cidr primary key, name text)
create table hosts(a inet primary key, n cidr references nets, others inet[], gateway inet default '10.0.0.1' check (family(gateway) = 4), net cidr generated always as (network(a)) stored)
create index on hosts (gateway desc)
create unique index on hosts (host(a))
create index on hosts using gist (a inet_ops)
insert into nets values ('10/8', 'ten'), ('9/8', 'nine'), ('10.0.0.1', 'one'), ('::/0', 'six')
insert into nets values ('10.0.0.0/8', 'again')
insert into nets values (inet '172.16.1.1/12', 'assigned') returning *
insert into hosts values ('10.0.0.10/8', '10/8', '{::1}'), ('10.0.0.9/8', '10/8', null), ('::1', '::/0', '{}'), ('10.0.0.1', '10.0.0.1', '{NULL}') returning *
insert into hosts values ('10.0.0.9/24')
insert into hosts values ('11.0.0.1', '11/8')
insert into hosts(a, gateway) values ('11.0.0.1', '::1')
insert into hosts(a) values ('::1/128') on conflict (a) do update set gateway = hosts.gateway + 1 returning *
delete from nets where n = '10/8'
select * from nets where n = '10.0.0.1'
select * from nets where n = inet '10.0.0.1/8'
select * from nets where n > inet '9.1.1.1/8' and n <= '10.0.0.1' order by n
select * from nets where n in ('9/8', '::/0') order by n desc
select * from hosts where a >= cidr '10/8' order by a
select a from hosts where gateway > '10.0.0.1'
select a, name from hosts join nets on a <<= nets.n order by a, name
select a, name from hosts join nets using (n) order by a
select n, count(*) from hosts group by n order by n
update hosts set a = a + 256 where a << '10/7' returning a, net
alter table nets add first inet default '::1/100'
alter table nets alter name type inet using n + 1
select * from nets order by n
alter table nets alter first type text
alter table nets alter name type cidr
select * from nets order by n
select column_name, data_type, udt_name, column_default from information_schema.columns where table_name = 'hosts' and table_schema = current_schema and column_name <> 'gateway' order by 1

-- views
create table log(id int primary key, a inet, n cidr)
insert into log values (1, '10.0.0.9', '10/8'), (2, '10.0.0.10', '10.0.0.9'), (3, '::1', '::/0'), (4, '10.0.0.9', null), (5, null, '9/8')
-- differs: the tag has no count
create materialized view by_net as select network(set_masklen(a, 24)) net, count(*), min(a), max(a), count(distinct a) hosts from log group by 1
-- differs: the tag has no count
create materialized view pairs as select x.id, y.id other, y.n from log x join log y on x.a = y.n
-- differs: the tag has no count
create materialized view inside as select x.a, y.n from log x join log y on x.a << y.n
-- differs: the tag has no count
create materialized view top as select a from log order by a limit 2
-- differs: the tag has no count
create materialized view either as select a from log union select n from log
insert into log values (6, '10.0.0.100', '10.0.0.10'), (7, '9.0.0.1', '10.0.0.100')
delete from log where id = 1
update log set a = a + 1 where id = 3
refresh materialized view by_net; refresh materialized view pairs; refresh materialized view inside; refresh materialized view top; refresh materialized view either
select * from by_net order by net
select * from pairs
select * from inside
select * from top order by a
select * from either order by a
