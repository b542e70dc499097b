package bench

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/jackc/pgx/v5"
)

// tpccSchema has the tables of TPC-C 1.3 with their primary keys, and the two indexes that its transactions need.
const tpccSchema = `
CREATE TABLE warehouse (w_id int PRIMARY KEY, w_name varchar(10), w_street_1 varchar(20), w_street_2 varchar(20), w_city varchar(20),
	w_state char(2), w_zip char(9), w_tax numeric(4,4), w_ytd numeric(12,2));
CREATE TABLE district (d_w_id int, d_id int, d_name varchar(10), d_street_1 varchar(20), d_street_2 varchar(20), d_city varchar(20),
	d_state char(2), d_zip char(9), d_tax numeric(4,4), d_ytd numeric(12,2), d_next_o_id int, PRIMARY KEY (d_w_id, d_id));
CREATE TABLE customer (c_w_id int, c_d_id int, c_id int, c_first varchar(16), c_middle char(2), c_last varchar(16), c_street_1 varchar(20),
	c_street_2 varchar(20), c_city varchar(20), c_state char(2), c_zip char(9), c_phone char(16), c_since timestamp, c_credit char(2),
	c_credit_lim numeric(12,2), c_discount numeric(4,4), c_balance numeric(12,2), c_ytd_payment numeric(12,2), c_payment_cnt int,
	c_delivery_cnt int, c_data varchar(500), PRIMARY KEY (c_w_id, c_d_id, c_id));
CREATE INDEX customer_name ON customer (c_w_id, c_d_id, c_last, c_first);
CREATE TABLE history (h_c_w_id int, h_c_d_id int, h_c_id int, h_w_id int, h_d_id int, h_date timestamp, h_amount numeric(6,2), h_data varchar(24));
CREATE TABLE orders (o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp, o_carrier_id int, o_ol_cnt int, o_all_local int,
	PRIMARY KEY (o_w_id, o_d_id, o_id));
CREATE UNIQUE INDEX orders_customer ON orders (o_w_id, o_d_id, o_c_id, o_id);
CREATE TABLE new_order (no_w_id int, no_d_id int, no_o_id int, PRIMARY KEY (no_w_id, no_d_id, no_o_id));
CREATE TABLE order_line (ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int, ol_delivery_d timestamp,
	ol_quantity int, ol_amount numeric(6,2), ol_dist_info char(24), PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number));
CREATE TABLE item (i_id int PRIMARY KEY, i_im_id int, i_name varchar(24), i_price numeric(5,2), i_data varchar(50));
CREATE TABLE stock (s_w_id int, s_i_id int, s_quantity int, s_dist_01 char(24), s_dist_02 char(24), s_dist_03 char(24), s_dist_04 char(24),
	s_dist_05 char(24), s_dist_06 char(24), s_dist_07 char(24), s_dist_08 char(24), s_dist_09 char(24), s_dist_10 char(24), s_ytd int,
	s_order_cnt int, s_remote_cnt int, s_data varchar(50), PRIMARY KEY (s_w_id, s_i_id))`

const tpccDistricts = 10

// tpccSize is the number of warehouses, of items, and of the customers of a district.
type tpccSize struct{ warehouses, items, customers int }

// tpccRandom has the random functions of TPC-C 2.1.6 and 4.3.2.
type tpccRandom struct{ *rand.Rand }

func newTPCCRandom(seed int) tpccRandom { return tpccRandom{rand.New(rand.NewPCG(uint64(seed), 5))} }

func (r tpccRandom) between(low, high int) int { return low + r.IntN(high-low+1) }

// skewed is NURand with C = 123.
func (r tpccRandom) skewed(a, low, high int) int {
	return ((r.between(0, a)|r.between(low, high))+123)%(high-low+1) + low
}

func (r tpccRandom) letters(low, high int) string {
	b := make([]byte, r.between(low, high))
	for i := range b {
		b[i] = byte('a' + r.IntN(26))
	}
	return string(b)
}

func (r tpccRandom) address() string {
	return fmt.Sprintf("%s\t%s\t%s\t%s\t%04d11111", r.letters(10, 20), r.letters(10, 20), r.letters(10, 20), r.letters(2, 2), r.IntN(10000))
}

func (r tpccRandom) brand() string {
	if r.IntN(10) == 0 {
		return r.letters(9, 21) + "ORIGINAL" + r.letters(9, 21)
	}
	return r.letters(26, 50)
}

func lastName(n int) string {
	syllables := [...]string{"BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"}
	return syllables[n/100] + syllables[n/10%10] + syllables[n%10]
}

func money(cents int) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

// tpccLoader writes the initial population of TPC-C 4.3.3, the same each time.
type tpccLoader struct {
	tpccRandom
	tpccSize
	lines map[string]*bytes.Buffer // by table, until the next flush
}

func (l *tpccLoader) add(table, format string, args ...any) {
	if l.lines[table] == nil {
		l.lines[table] = new(bytes.Buffer)
	}
	fmt.Fprintf(l.lines[table], format+"\n", args...)
}

func (l *tpccLoader) flush(ctx context.Context, c *pgx.Conn) error {
	defer clear(l.lines)
	for table, lines := range l.lines {
		if _, err := c.PgConn().CopyFrom(ctx, lines, "COPY "+table+" FROM STDIN"); err != nil {
			return fmt.Errorf("table %s: %w", table, err)
		}
	}
	return nil
}

func loadTPCC(ctx context.Context, c *pgx.Conn, size tpccSize, told func(districts int)) error {
	if _, err := c.Exec(ctx, tpccSchema); err != nil {
		return err
	}
	l := &tpccLoader{newTPCCRandom(0), size, map[string]*bytes.Buffer{}}
	for i := 1; i <= l.items; i++ {
		l.add("item", "%d\t%d\t%s\t%s\t%s", i, l.between(1, 10000), l.letters(14, 24), money(l.between(100, 10000)), l.brand())
	}
	for w := 1; w <= l.warehouses; w++ {
		l.add("warehouse", "%d\t%s\t%s\t0.%04d\t%d", w, l.letters(6, 10), l.address(), l.IntN(2001), tpccDistricts*l.customers*10)
		for d := 1; d <= tpccDistricts; d++ {
			l.stock(w, (d-1)*l.items/tpccDistricts+1, d*l.items/tpccDistricts)
			l.district(w, d)
			if err := l.flush(ctx, c); err != nil {
				return err
			}
			told((w-1)*tpccDistricts + d)
		}
	}
	_, err := c.Exec(ctx, "VACUUM ANALYZE")
	return err
}

func (l *tpccLoader) stock(w, first, last int) {
	for i := first; i <= last; i++ {
		var districts []byte
		for range tpccDistricts {
			districts = append(append(districts, l.letters(24, 24)...), '\t')
		}
		l.add("stock", "%d\t%d\t%d\t%s0\t0\t0\t%s", w, i, l.between(10, 100), districts, l.brand())
	}
}

func (l *tpccLoader) district(w, d int) {
	const since = "2020-01-01 00:00:00"
	l.add("district", "%d\t%d\t%s\t%s\t0.%04d\t%d\t%d", w, d, l.letters(6, 10), l.address(), l.IntN(2001), l.customers*10, l.customers+1)
	for i, buyer := range l.Perm(l.customers) {
		id, name, credit := i+1, i, "GC"
		if i >= l.names() {
			name = l.skewed(255, 0, l.names()-1)
		}
		if l.IntN(10) == 0 {
			credit = "BC"
		}
		l.add("customer", "%d\t%d\t%d\t%s\tOE\t%s\t%s\t%016d\t%s\t%s\t50000\t0.%04d\t-10\t10\t1\t0\t%s",
			w, d, id, l.letters(8, 16), lastName(name), l.address(), l.Int64N(1e16), since, credit, l.IntN(5001), l.letters(300, 500))
		l.add("history", "%d\t%d\t%d\t%d\t%d\t%s\t10\t%s", w, d, id, w, d, since, l.letters(12, 24))
		open, carrier, delivered, count := id > l.customers*7/10, fmt.Sprint(l.between(1, 10)), since, l.between(5, 15)
		if open {
			carrier, delivered = `\N`, `\N`
			l.add("new_order", "%d\t%d\t%d", w, d, id)
		}
		l.add("orders", "%d\t%d\t%d\t%d\t%s\t%s\t%d\t1", w, d, id, buyer+1, since, carrier, count)
		for n := 1; n <= count; n++ {
			amount := 0
			if open {
				amount = l.between(1, 999999)
			}
			l.add("order_line", "%d\t%d\t%d\t%d\t%d\t%d\t%s\t5\t%s\t%s", w, d, id, n, l.between(1, l.items), w, delivered, money(amount), l.letters(24, 24))
		}
	}
}

// names is the number of different last names in a district.
func (s tpccSize) names() int { return s.customers / 3 }

// tpccConditions are the consistency conditions of TPC-C 3.3.2, each as a query that counts violations. Condition 11 holds only
// until the first delivery.
var tpccConditions = map[int]string{
	1: `SELECT count(*) FROM warehouse LEFT JOIN (SELECT d_w_id, sum(d_ytd) s FROM district GROUP BY 1) d ON d_w_id = w_id WHERE w_ytd IS DISTINCT FROM s`,
	2: `SELECT count(*) FROM district LEFT JOIN (SELECT o_w_id, o_d_id, max(o_id) o FROM orders GROUP BY 1, 2) o ON (o_w_id, o_d_id) = (d_w_id, d_id)
		LEFT JOIN (SELECT no_w_id, no_d_id, max(no_o_id) n FROM new_order GROUP BY 1, 2) n ON (no_w_id, no_d_id) = (d_w_id, d_id)
		WHERE d_next_o_id - 1 IS DISTINCT FROM o OR o <> n`,
	3: `SELECT count(*) FROM (SELECT FROM new_order GROUP BY no_w_id, no_d_id HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)) x`,
	4: `SELECT count(*) FROM (SELECT o_w_id, o_d_id, sum(o_ol_cnt) s FROM orders GROUP BY 1, 2) o
		FULL JOIN (SELECT ol_w_id, ol_d_id, count(*) n FROM order_line GROUP BY 1, 2) l ON ol_w_id = o_w_id AND ol_d_id = o_d_id WHERE s IS DISTINCT FROM n`,
	5: `SELECT count(*) FROM orders FULL JOIN new_order ON no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id
		WHERE o_id IS NULL OR (o_carrier_id IS NULL) = (no_o_id IS NULL)`,
	6: `SELECT count(*) FROM orders FULL JOIN (SELECT ol_w_id, ol_d_id, ol_o_id, count(*) n FROM order_line GROUP BY 1, 2, 3) l
		ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id WHERE o_ol_cnt IS DISTINCT FROM n`,
	7: `SELECT count(*) FROM order_line JOIN orders ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id) WHERE (ol_delivery_d IS NULL) <> (o_carrier_id IS NULL)`,
	8: `SELECT count(*) FROM warehouse LEFT JOIN (SELECT h_w_id, sum(h_amount) s FROM history GROUP BY 1) h ON h_w_id = w_id WHERE w_ytd IS DISTINCT FROM s`,
	9: `SELECT count(*) FROM district LEFT JOIN (SELECT h_w_id, h_d_id, sum(h_amount) s FROM history GROUP BY 1, 2) h ON (h_w_id, h_d_id) = (d_w_id, d_id)
		WHERE d_ytd IS DISTINCT FROM s`,
	10: `SELECT count(*) FROM ` + tpccDelivered + ` LEFT JOIN (SELECT h_c_w_id, h_c_d_id, h_c_id, sum(h_amount) paid FROM history GROUP BY 1, 2, 3) h
		ON (h_c_w_id, h_c_d_id, h_c_id) = (c_w_id, c_d_id, c_id) WHERE c_balance IS DISTINCT FROM coalesce(delivered, 0) - paid`,
	12: `SELECT count(*) FROM ` + tpccDelivered + ` WHERE c_balance + c_ytd_payment <> coalesce(delivered, 0)`,
}

const tpccDelivered = `customer LEFT JOIN (SELECT o_w_id, o_d_id, o_c_id, sum(ol_amount) delivered FROM orders
	JOIN order_line ON (ol_w_id, ol_d_id, ol_o_id) = (o_w_id, o_d_id, o_id) WHERE ol_delivery_d IS NOT NULL GROUP BY 1, 2, 3) o
	ON (o_w_id, o_d_id, o_c_id) = (c_w_id, c_d_id, c_id)`
