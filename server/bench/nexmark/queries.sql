-- q0: pass through
select auction, bidder, price, date_time, extra from bid;

-- q1: currency conversion
select auction, bidder, 0.908 * price as price, date_time, extra from bid;

-- q2: selection
select auction, price from bid where mod(auction, 123) = 0;

-- q3: local item suggestion
select p.name, p.city, p.state, a.id from auction a join person p on a.seller = p.id
where a.category = 10 and p.state in ('OR', 'ID', 'CA');

-- q4: average closing price of a category
select category, cast(floor(avg(closing)) as bigint) as average from (
  select a.category, max(b.price) as closing
  from auction a join bid b on a.id = b.auction and b.date_time between a.date_time and a.expires
  group by a.id, a.category) x
group by category;

-- q5: hot items
with counts as (
  select auction, count(*) as num, window_start, window_end
  from hop(bid, date_time, interval '2' second, interval '10' second) group by auction, window_start, window_end)
select c.auction, c.num from counts c
join (select max(num) as most, window_start, window_end from counts group by window_start, window_end) m
  on c.window_start = m.window_start and c.window_end = m.window_end and c.num >= m.most;

-- q6: average selling price of a seller's last auctions
select seller, cast(floor(avg(price) over (partition by seller order by date_time, id rows 10 preceding)) as bigint) as average from (
  select a.id, a.seller, b.price, b.date_time, row_number() over (partition by a.id order by b.price desc, b.date_time) as n
  from auction a join bid b on a.id = b.auction and b.date_time between a.date_time and a.expires) x
where n <= 1;

-- q7: highest bid
select b.auction, b.price, b.bidder, b.date_time, b.extra from bid b
join (select max(price) as highest, window_end from tumble(bid, date_time, interval '10' second) group by window_start, window_end) m on b.price = m.highest
where b.date_time between m.window_end - interval '10' second and m.window_end;

-- q8: new users who sell
select p.id, p.name, p.window_start
from (select id, name, window_start, window_end from tumble(person, date_time, interval '10' second) group by id, name, window_start, window_end) p
join (select seller, window_start, window_end from tumble(auction, date_time, interval '10' second) group by seller, window_start, window_end) a
  on p.id = a.seller and p.window_start = a.window_start and p.window_end = a.window_end;

-- q9: winning bids
select id, item_name, description, initial_bid, reserve, date_time, expires, seller, category, extra, auction, bidder, price, bid_time, bid_extra from (
  select a.*, b.auction, b.bidder, b.price, b.date_time as bid_time, b.extra as bid_extra,
    row_number() over (partition by a.id order by b.price desc, b.date_time /* ties */, b.extra) as n
  from auction a join bid b on a.id = b.auction and b.date_time between a.date_time and a.expires) x
where n <= 1;

-- q10: rows for a log by day and minute
select auction, bidder, price, date_time, extra, to_char(date_time, 'YYYY-MM-DD') as dt, to_char(date_time, 'HH24:MI') as hm from bid;

-- q11: user sessions
select bidder, count(*) as bids, window_start, window_end from session(bid, date_time, interval '10' second, bidder) group by bidder, window_start, window_end;

-- q12: bids of a user in a window, by event time so that the answer can be checked
select bidder, count(*) as bids, window_start, window_end from tumble(bid, date_time, interval '10' second) group by bidder, window_start, window_end;

-- q13: side input, as a plain join
select b.auction, b.bidder, b.price, b.date_time, s.label from bid b join side_input s on mod(b.auction, 10000) = s.id;

-- q14: calculation
select auction, bidder, 0.908 * price as price,
  case when extract(hour from date_time) between 8 and 18 then 'dayTime'
    when extract(hour from date_time) <= 6 or extract(hour from date_time) >= 20 then 'nightTime' else 'otherTime' end as time_type,
  date_time, extra, char_length(extra) - char_length(replace(extra, 'c', '')) as c_count
from bid where 0.908 * price > 1000000 and 0.908 * price < 50000000;

-- q15: bidding statistics
select to_char(date_time, 'YYYY-MM-DD') as dt,
  count(*) as bids,
  count(*) filter (where price < 10000) as rank1_bids,
  count(*) filter (where price >= 10000 and price < 1000000) as rank2_bids,
  count(*) filter (where price >= 1000000) as rank3_bids,
  count(distinct bidder) as bidders,
  count(distinct bidder) filter (where price < 10000) as rank1_bidders,
  count(distinct bidder) filter (where price >= 10000 and price < 1000000) as rank2_bidders,
  count(distinct bidder) filter (where price >= 1000000) as rank3_bidders,
  count(distinct auction) as auctions,
  count(distinct auction) filter (where price < 10000) as rank1_auctions,
  count(distinct auction) filter (where price >= 10000 and price < 1000000) as rank2_auctions,
  count(distinct auction) filter (where price >= 1000000) as rank3_auctions
from bid group by to_char(date_time, 'YYYY-MM-DD');

-- q16: channel statistics
select channel, to_char(date_time, 'YYYY-MM-DD') as dt, max(to_char(date_time, 'HH24:MI')) as hm,
  count(*) as bids,
  count(*) filter (where price < 10000) as rank1_bids,
  count(*) filter (where price >= 10000 and price < 1000000) as rank2_bids,
  count(*) filter (where price >= 1000000) as rank3_bids,
  count(distinct bidder) as bidders,
  count(distinct bidder) filter (where price < 10000) as rank1_bidders,
  count(distinct bidder) filter (where price >= 10000 and price < 1000000) as rank2_bidders,
  count(distinct bidder) filter (where price >= 1000000) as rank3_bidders,
  count(distinct auction) as auctions,
  count(distinct auction) filter (where price < 10000) as rank1_auctions,
  count(distinct auction) filter (where price >= 10000 and price < 1000000) as rank2_auctions,
  count(distinct auction) filter (where price >= 1000000) as rank3_auctions
from bid group by channel, to_char(date_time, 'YYYY-MM-DD');

-- q17: auction statistics
select auction, to_char(date_time, 'YYYY-MM-DD') as dt,
  count(*) as bids,
  count(*) filter (where price < 10000) as rank1_bids,
  count(*) filter (where price >= 10000 and price < 1000000) as rank2_bids,
  count(*) filter (where price >= 1000000) as rank3_bids,
  min(price) as lowest, max(price) as highest, cast(floor(avg(price)) as bigint) as average, sum(price) as total
from bid group by auction, to_char(date_time, 'YYYY-MM-DD');

-- q18: last bid
select auction, bidder, price, channel, url, date_time, extra
from (select *, row_number() over (partition by bidder, auction order by date_time desc /* ties */, extra) as n from bid) x where n <= 1;

-- q19: ten highest bids of an auction
select * from (select *, row_number() over (partition by auction order by price desc /* ties */, extra) as n from bid) x where n <= 10;

-- q20: bids with their auction
select b.*, a.item_name, a.description, a.initial_bid, a.reserve, a.date_time as auction_time, a.expires, a.seller, a.category, a.extra as auction_extra
from bid b join auction a on b.auction = a.id where a.category = 10;

-- q21: channel id
select auction, bidder, price, channel,
  case lower(channel) when 'apple' then '0' when 'google' then '1' when 'facebook' then '2' when 'baidu' then '3'
    else substring(url from '(?:&|^)channel_id=([^&]*)') end as channel_id
from bid where substring(url from '(?:&|^)channel_id=([^&]*)') is not null or lower(channel) in ('apple', 'google', 'facebook', 'baidu');

-- q22: directories of the URL
select auction, bidder, price, channel, split_part(url, '/', 4) as dir1, split_part(url, '/', 5) as dir2, split_part(url, '/', 6) as dir3 from bid;

-- q101: each auction's highest bid
select a.id, a.item_name, b.highest from auction a left join (select auction, max(price) as highest from bid group by auction) b on a.id = b.auction;

-- q102: auctions with at least the average number of bids
select a.id, a.item_name, count(b.auction) as bids from auction a join bid b on a.id = b.auction group by a.id, a.item_name
having count(b.auction) >= (select count(*) / nullif(count(distinct auction), 0) from bid);

-- q103: auctions with at least 20 bids
select id, item_name from auction where id in (select auction from bid group by auction having count(*) >= 20);

-- q104: auctions with no bid or at least 20
select id, item_name from auction where id not in (select auction from bid group by auction having count(*) < 20);

-- q105: the thousand auctions with the most bids
select a.id, a.item_name, count(b.auction) as bids from auction a join bid b on a.id = b.auction group by a.id, a.item_name
order by bids desc, a.id limit 1000;

-- q106: lowest closing price
select min(closing) as lowest from (
  select max(b.price) as closing from auction a join bid b on a.id = b.auction and b.date_time between a.date_time and a.expires group by a.id) x;
