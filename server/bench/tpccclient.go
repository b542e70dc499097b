package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"
)

// The transactions, as indexes of tpccMix.
const (
	tpccNewOrder = iota
	tpccPayment
	tpccKinds = 5
)

// tpccMix has the transactions of TPC-C 2.4 to 2.8 with their percentages.
var tpccMix = [tpccKinds]struct {
	name    string
	percent int
	run     func(*tpccClient, context.Context)
}{
	{"new-order", 45, (*tpccClient).newOrder}, {"payment", 43, (*tpccClient).payment}, {"order-status", 4, (*tpccClient).orderStatus},
	{"delivery", 4, (*tpccClient).delivery}, {"stock-level", 4, (*tpccClient).stockLevel},
}

// errUnusedItem rolls back one new order in a hundred (TPC-C 2.4.1.4).
var errUnusedItem = errors.New("the item does not exist")

// tpccClient is a terminal. It sends prepared statements one at a time, under READ COMMITTED.
type tpccClient struct {
	tpccRandom
	tpccSize
	conn *pgx.Conn
	w    int // its home warehouse
	// err is the first error of the transaction. The statements after it are not sent.
	err error
}

func (c *tpccClient) pick() (kind int) {
	for n := c.IntN(100); n >= tpccMix[kind].percent; kind++ {
		n -= tpccMix[kind].percent
	}
	return kind
}

// transact runs one transaction, again after a conflict. committed is false after the rollback that the specification demands.
func (c *tpccClient) transact(ctx context.Context, kind int) (committed bool, err error) {
	for {
		c.err = nil
		c.query(ctx, "BEGIN")
		tpccMix[kind].run(c, ctx)
		c.query(ctx, "COMMIT")
		if c.err == nil {
			return true, nil
		}
		if _, err := c.conn.Exec(ctx, "ROLLBACK"); err != nil || c.err == errUnusedItem {
			return false, err
		}
		if e, ok := errors.AsType[*pgconn.PgError](c.err); !ok || e.Code != string(codes.SerializationFailure) && e.Code != string(codes.DeadlockDetected) {
			return false, fmt.Errorf("%s: %w", tpccMix[kind].name, c.err)
		}
	}
}

// query returns the rows of a statement as texts.
func (c *tpccClient) query(ctx context.Context, sql string, args ...any) (all [][]string) {
	if c.err != nil {
		return nil
	}
	rows, _ := c.conn.Query(ctx, sql, append([]any{pgx.QueryResultFormats{pgx.TextFormatCode}}, args...)...) // Err reports it
	for rows.Next() {
		var texts []string
		for _, v := range rows.RawValues() {
			texts = append(texts, string(v))
		}
		all = append(all, texts)
	}
	c.err = rows.Err()
	return all
}

// one runs a statement that must return a row. After an error it returns empty texts.
func (c *tpccClient) one(ctx context.Context, sql string, args ...any) []string {
	all := c.query(ctx, sql, args...)
	if len(all) == 1 {
		return all[0]
	}
	if c.err == nil {
		c.err = fmt.Errorf("%d rows from %s", len(all), sql)
	}
	return make([]string, 2)
}

// elsewhere returns another warehouse in so many cases of a hundred, and else the client's own.
func (c *tpccClient) elsewhere(percent int) int {
	if c.warehouses == 1 || c.IntN(100) >= percent {
		return c.w
	}
	return (c.w+c.IntN(c.warehouses-1))%c.warehouses + 1
}

// customer chooses one by last name in 60 % of the cases, and else by number.
func (c *tpccClient) customer(ctx context.Context, w, d int) string {
	if c.IntN(100) >= 60 {
		return strconv.Itoa(c.skewed(1023, 1, c.customers))
	}
	named := c.query(ctx, "SELECT c_id FROM customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first", w, d, lastName(c.skewed(255, 0, c.names()-1)))
	if len(named) == 0 {
		return "0" // the next statement fails
	}
	return named[(len(named)-1)/2][0]
}

func (c *tpccClient) newOrder(ctx context.Context) {
	d, buyer, local := c.between(1, tpccDistricts), c.skewed(1023, 1, c.customers), 1
	lines := make([][2]int, c.between(5, 15)) // item and supplier
	for i := range lines {
		if lines[i] = [2]int{c.skewed(8191, 1, c.items), c.elsewhere(1)}; lines[i][1] != c.w {
			local = 0
		}
	}
	if c.IntN(100) == 0 {
		lines[0][0] = c.items + 1
	}
	slices.SortFunc(lines, func(a, b [2]int) int { return slices.Compare(a[:], b[:]) }) // one order of locks avoids deadlocks
	c.one(ctx, "SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse WHERE w_id = $1 AND c_w_id = w_id AND c_d_id = $2 AND c_id = $3", c.w, d, buyer)
	order := c.one(ctx, "UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = $1 AND d_id = $2 RETURNING d_next_o_id - 1, d_tax", c.w, d)[0]
	c.query(ctx, "INSERT INTO orders VALUES ($1, $2, $3, $4, localtimestamp, NULL, $5, $6)", c.w, d, order, buyer, len(lines), local)
	c.query(ctx, "INSERT INTO new_order VALUES ($1, $2, $3)", c.w, d, order)
	take := fmt.Sprintf(`UPDATE stock SET s_quantity = s_quantity - $3 + CASE WHEN s_quantity >= $3 + 10 THEN 0 ELSE 91 END, s_ytd = s_ytd + $3,
		s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $4 WHERE s_w_id = $1 AND s_i_id = $2 RETURNING s_dist_%02d, s_quantity, s_data`, d)
	for i, line := range lines {
		item := c.query(ctx, "SELECT i_price, i_name, i_data FROM item WHERE i_id = $1", line[0])
		if len(item) == 0 {
			if c.err == nil {
				c.err = errUnusedItem
			}
			return
		}
		price, _ := strconv.Atoi(strings.Replace(item[0][0], ".", "", 1)) // numeric(5,2)
		quantity, remote := c.between(1, 10), 0
		if line[1] != c.w {
			remote = 1
		}
		info := c.one(ctx, take, line[1], line[0], quantity, remote)[0]
		c.query(ctx, "INSERT INTO order_line VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8, $9)", c.w, d, order, i+1, line[0], line[1], quantity, money(quantity*price), info)
	}
}

func (c *tpccClient) payment(ctx context.Context) {
	d, amount := c.between(1, tpccDistricts), money(c.between(100, 500000))
	payerW, payerD := c.elsewhere(15), d
	if payerW != c.w {
		payerD = c.between(1, tpccDistricts)
	}
	warehouse := c.one(ctx, "UPDATE warehouse SET w_ytd = w_ytd + $2 WHERE w_id = $1 RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip", c.w, amount)[0]
	district := c.one(ctx, `UPDATE district SET d_ytd = d_ytd + $3 WHERE d_w_id = $1 AND d_id = $2
		RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip`, c.w, d, amount)[0]
	payer := c.customer(ctx, payerW, payerD)
	credit := c.one(ctx, `UPDATE customer SET c_balance = c_balance - $4, c_ytd_payment = c_ytd_payment + $4, c_payment_cnt = c_payment_cnt + 1
		WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3 RETURNING c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip,
		c_phone, c_since, c_credit_lim, c_discount, c_balance`, payerW, payerD, payer, amount)[0]
	if credit == "BC" {
		c.one(ctx, "UPDATE customer SET c_data = left($4 || c_data, 500) WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3 RETURNING left(c_data, 200)",
			payerW, payerD, payer, fmt.Sprintf("%s %d %d %d %d %s|", payer, payerD, payerW, d, c.w, amount))
	}
	c.query(ctx, "INSERT INTO history VALUES ($1, $2, $3, $4, $5, localtimestamp, $6, $7)", payerW, payerD, payer, c.w, d, amount, warehouse+"    "+district)
}

func (c *tpccClient) orderStatus(ctx context.Context) {
	d := c.between(1, tpccDistricts)
	buyer := c.customer(ctx, c.w, d)
	c.one(ctx, "SELECT c_balance, c_first, c_middle, c_last FROM customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3", c.w, d, buyer)
	order := c.one(ctx, "SELECT o_id, o_entry_d, o_carrier_id FROM orders WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3 ORDER BY o_id DESC LIMIT 1", c.w, d, buyer)[0]
	c.query(ctx, "SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3", c.w, d, order)
}

func (c *tpccClient) delivery(ctx context.Context) {
	carrier := c.between(1, 10)
	for d := 1; d <= tpccDistricts; d++ {
		oldest := c.query(ctx, "SELECT no_o_id FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 ORDER BY no_o_id LIMIT 1 FOR UPDATE", c.w, d)
		if len(oldest) == 0 {
			continue
		}
		order := oldest[0][0]
		c.one(ctx, "DELETE FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3 RETURNING no_o_id", c.w, d, order)
		buyer := c.one(ctx, "UPDATE orders SET o_carrier_id = $4 WHERE o_w_id = $1 AND o_d_id = $2 AND o_id = $3 RETURNING o_c_id", c.w, d, order, carrier)[0]
		c.query(ctx, "UPDATE order_line SET ol_delivery_d = localtimestamp WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3", c.w, d, order)
		total := c.one(ctx, "SELECT sum(ol_amount) FROM order_line WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3", c.w, d, order)[0]
		c.query(ctx, "UPDATE customer SET c_balance = c_balance + $4, c_delivery_cnt = c_delivery_cnt + 1 WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3", c.w, d, buyer, total)
	}
}

func (c *tpccClient) stockLevel(ctx context.Context) {
	d := c.between(1, tpccDistricts)
	next := c.one(ctx, "SELECT d_next_o_id FROM district WHERE d_w_id = $1 AND d_id = $2", c.w, d)[0]
	c.one(ctx, `SELECT count(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id < $3 AND ol_o_id >= $3 - 20
		AND s_w_id = $1 AND s_i_id = ol_i_id AND s_quantity < $4`, c.w, d, next, c.between(10, 20))
}
