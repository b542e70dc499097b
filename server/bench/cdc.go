package bench

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// CDCOptions are those of CDC; the zero value of each is the default.
type CDCOptions struct {
	Rows     int64  // of the copied table; default 1,000,000
	Pprof    string // as in FlightsOptions
	Progress Progress
}

const (
	minCDCRows = 1000
	// changesPerSecond is the rate at which the delay from the source to a view is measured.
	changesPerSecond = 2000
)

// Validate gives every fault at once.
func (o CDCOptions) Validate() error {
	if o.Rows != 0 && o.Rows < minCDCRows {
		return errs.New(errs.Invalid, "the table needs at least %d rows, not %d", minCDCRows, o.Rows)
	}
	return nil
}

// cdc is one run: a subscription of ours to a PostgreSQL.
type cdc struct {
	CDCOptions
	// peer is a second database of the source, which subscribes too.
	ours, source, peer *side
	result             *Result
}

// CDC measures a subscription to PostgreSQL 15: the first copy and two backlogs beside its own subscriber, and the delay from the source's
// commit to a view here. Ratios are of rates. The top level has the first backlog's rate and the delay.
func CDC(ctx context.Context, o CDCOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Rows = cmp.Or(o.Rows, 1_000_000)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &Result{Bench: "cdc"}
	err := besidePostgres(ctx, o.Pprof, func(sides [2]*side, _ string) (err error) {
		c := &cdc{o, sides[0], sides[1], &side{name: sides[1].name}, r}
		if err = c.source.exec(ctx, "CREATE DATABASE peer"); err == nil {
			c.peer.conn, err = pgx.Connect(ctx, strings.Replace(c.dsn(), "/postgres?", "/peer?", 1))
		}
		if err != nil {
			return err
		}
		defer func() { _ = c.peer.conn.Close(ctx) }()
		if err := c.delay(ctx); err != nil { // first, while no compaction is left over from the other parts
			return err
		}
		if err := c.snapshot(ctx); err != nil {
			return err
		}
		if err := c.backlog(ctx, 0, o.Rows/10, 100); err != nil {
			return err
		}
		backlog := r.Cases[len(r.Cases)-1]
		if err := c.backlog(ctx, o.Rows/2, o.Rows/20, 1); err != nil {
			return err
		}
		r.EventsPerSecond, r.Peer, r.Ratio, r.PeakRSS = backlog.EventsPerSecond, backlog.Peer, backlog.Ratio, c.ours.memory.peakMiB()
		return nil
	}, "wal_level=logical", "autovacuum=off", "wal_retrieve_retry_interval=10ms") // the peer would wait 5 s between two starts of a worker
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (c *cdc) dsn() string {
	return "postgres://miracledb@" + c.source.address + "/postgres?sslmode=disable"
}

func (s *side) exec(ctx context.Context, statements ...string) error {
	for _, st := range statements {
		if _, err := s.conn.Exec(ctx, st); err != nil {
			return fmt.Errorf("%s: %s: %w", s.name, st, err)
		}
	}
	return nil
}

// await runs statements here and waits until a condition holds.
func (c *cdc) await(ctx context.Context, condition string, statements ...string) error {
	if err := c.ours.exec(ctx, statements...); err != nil {
		return err
	}
	for done := false; !done; time.Sleep(10 * time.Millisecond) {
		var fault *string
		if err := c.ours.conn.QueryRow(ctx, "SELECT "+condition+", max(error) FROM miracledb_subscriptions").Scan(&done, &fault); err != nil {
			return err
		}
		if fault != nil {
			return errs.New(errs.Internal, "the subscription has failed: %s", *fault)
		}
	}
	return nil
}

// compare times the peer and then us on the same events, and checks the table. The peer's processor time is the source's.
func (c *cdc) compare(ctx context.Context, name string, events int64, peer, ours func() error) error {
	c.Progress(name, 0, 0)
	timed := func(s *side, run func() error) (Figures, error) {
		began, cpu := time.Now(), s.cpu()
		err := run()
		took := time.Since(began)
		return Figures{EventsPerSecond: round(float64(events) / took.Seconds()), Seconds: seconds(took), CPU: seconds(s.cpu() - cpu)}, err
	}
	theirs, err := timed(c.source, peer)
	if err != nil {
		return err
	}
	if err := c.awaitPeer(ctx, "bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel"); err != nil {
		return err
	}
	if err := c.awaitPeer(ctx, "bool_and(pid IS NULL) FROM pg_stat_subscription", "ALTER SUBSCRIPTION peer DISABLE"); err != nil {
		return err
	}
	own, err := timed(c.ours, ours)
	if err != nil {
		return err
	}
	c.result.Cases = append(c.result.Cases, Case{Name: name, Figures: own, Peer: &theirs, Ratio: round(own.EventsPerSecond / theirs.EventsPerSecond)})
	c.result.check("sums are equal after the "+name, agree(ctx, [2]*side{c.ours, c.source},
		"SELECT status, count(*), sum(id), sum(customer), sum(amount), max(placed), max(note) FROM orders GROUP BY 1", 1))
	return nil
}

const createOrders = "CREATE TABLE orders (id bigint PRIMARY KEY, customer int, status text, amount numeric(10, 2), placed timestamp, note text)"

const insertOrders = `INSERT INTO orders SELECT i, i % 9973, 'new', i % 100000 / 100.0, timestamp '2026-01-01' + i * interval '1 second', md5(i::text) FROM generate_series`

func (c *cdc) snapshot(ctx context.Context) error {
	c.Progress("filling the source", 0, 0)
	if err := c.source.exec(ctx, createOrders, insertOrders+fmt.Sprintf("(1, %d) i", c.Rows), "VACUUM ANALYZE orders", "CHECKPOINT",
		"ALTER PUBLICATION p SET TABLE orders", "SELECT pg_create_logical_replication_slot('peer', 'pgoutput')"); err != nil {
		return err
	}
	return c.compare(ctx, "snapshot", c.Rows, func() error {
		return c.awaitPeer(ctx, "bool_and(srsubstate IN ('f', 's', 'r')) FROM pg_subscription_rel",
			createOrders, "CREATE SUBSCRIPTION peer CONNECTION '"+c.dsn()+"' PUBLICATION p WITH (create_slot = false)")
	}, func() error {
		return c.subscribe(ctx)
	})
}

// awaitPeer is await for PostgreSQL's subscriber.
func (c *cdc) awaitPeer(ctx context.Context, condition string, statements ...string) error {
	err := c.peer.exec(ctx, statements...)
	for done := false; err == nil && !done; time.Sleep(10 * time.Millisecond) {
		err = c.peer.conn.QueryRow(ctx, "SELECT "+condition).Scan(&done)
	}
	return err
}

func (c *cdc) subscribe(ctx context.Context) error {
	return c.await(ctx, "bool_and(table_state = 'ready')", "CREATE SUBSCRIPTION s CONNECTION '"+c.dsn()+"' PUBLICATION p")
}

// backlog lets the source insert, update and delete n rows each while nobody reads, size rows in a transaction. It uses the ids above first.
func (c *cdc) backlog(ctx context.Context, first, n, size int64) error {
	n -= n % size
	if err := c.ours.exec(ctx, "ALTER SUBSCRIPTION s DISABLE"); err != nil {
		return err
	}
	if err := c.source.exec(ctx, "SET synchronous_commit = off",
		fmt.Sprintf(`DO $$ DECLARE n bigint = %d; more bigint = %d; top bigint = %d; BEGIN FOR k IN %d..%d BY %d LOOP
			UPDATE orders SET status = 'paid', amount = amount + 1 WHERE id = ANY(array(SELECT generate_series(k, k + more))); COMMIT;
			DELETE FROM orders WHERE id = ANY(array(SELECT generate_series(n + k, n + k + more))); COMMIT;
			%s(top + k, top + k + more) i; COMMIT;
		END LOOP; END $$`, n, size-1, c.Rows, first+1, first+n, size, insertOrders), "CHECKPOINT"); err != nil {
		return err
	}
	arrived := fmt.Sprintf("EXISTS (SELECT FROM orders WHERE id = %d)", c.Rows+first+n)
	return c.compare(ctx, fmt.Sprintf("backlog in transactions of %d", size), 3*n, func() error {
		return c.awaitPeer(ctx, arrived, "ALTER SUBSCRIPTION peer ENABLE")
	}, func() error {
		return c.await(ctx, arrived, "ALTER SUBSCRIPTION s ENABLE")
	})
}

// delay counts from the source's answer to a write, and also from the moment at which the write was due.
func (c *cdc) delay(ctx context.Context) error {
	if err := c.source.exec(ctx, readingsTable, "CREATE PUBLICATION p FOR TABLE readings"); err != nil {
		return err
	}
	if err := c.subscribe(ctx); err != nil {
		return err
	}
	if err := c.ours.exec(ctx, readingsView); err != nil {
		return err
	}
	cpu := c.ours.cpu()
	w, err := followWrites(ctx, c.ours.http, changesPerSecond, func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, c.dsn()) }, c.Progress)
	if err != nil {
		return err
	}
	if w.lost > 0 {
		err = fmt.Errorf("%d of %d are missing", w.lost, writesTotal)
	}
	r := c.result
	r.check("the view has shown every change", err)
	var delays []time.Duration
	for i := 0; i < len(w.seen) && w.lost == 0; i++ {
		delays = append(delays, max(w.seen[i]-w.acknowledged[i], 0))
	}
	r.P50, r.P99 = milliseconds(median(delays)), milliseconds(quantile(delays, 0.99))
	r.Cases = append(r.Cases, Case{Name: "commit to view", Figures: Figures{EventsPerSecond: round(writesTotal / w.took.Seconds()), P50: r.P50, P99: r.P99,
		Seconds: seconds(w.took), CPU: seconds(c.ours.cpu() - cpu)}},
		Case{Name: "due at the source to view", Figures: Figures{P50: milliseconds(median(w.seen)), P99: milliseconds(quantile(w.seen, 0.99))}})
	return c.ours.exec(ctx, "DROP SUBSCRIPTION s")
}
