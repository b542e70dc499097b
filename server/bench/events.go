package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
)

// EventsOptions configure Events. The zero value is the default.
type EventsOptions struct {
	// Events are stored before the measurements, eventsPerKey for each key.
	Events, Clients int
	Duration        time.Duration
	Pprof           string
	Progress        Progress
}

// Validate reports options that are out of range.
func (o EventsOptions) Validate() error {
	if o.Events < 0 || 0 < o.Events && o.Events < 1000 || o.Clients < 0 || o.Clients > 90 || o.Duration < 0 {
		return errs.New(errs.Invalid, "events must be at least 1000, clients at most 90, and the duration positive")
	}
	return nil
}

const (
	eventsPerKey = 10
	// eventsPerLoad is the size of a transaction that loads events.
	eventsPerLoad = 20_000
	// eventRuns is how often each side is measured, in turn.
	eventRuns = 3
)

// eventTables are the same event store in MiracleDB and in PostgreSQL.
var eventTables = [2]string{
	"CREATE TABLE events (k bigint, type text, data jsonb) WITH (append_only, key = 'k')",
	"CREATE TABLE events (k bigint NOT NULL, type text, data jsonb, _revision bigint NOT NULL, UNIQUE (k, _revision))",
}

// Events measures reads of one key's history and appends with an expected revision, beside PostgreSQL.
func Events(ctx context.Context, o EventsOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Events, o.Clients, o.Duration = cmp.Or(o.Events, 10_000_000), cmp.Or(o.Clients, 32), cmp.Or(o.Duration, 10*time.Second)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r, keys := &Result{Bench: "events"}, o.Events/eventsPerKey
	read := func(ctx context.Context, conn *pgx.Conn, _, _ int) error {
		tag, err := conn.Exec(ctx, "SELECT _revision, type, data FROM events WHERE k = $1 ORDER BY _revision", rand.IntN(keys))
		if err == nil && tag.RowsAffected() != eventsPerKey {
			return fmt.Errorf("a key has %d events, want %d", tag.RowsAffected(), eventsPerKey)
		}
		return err
	}
	add := func(ctx context.Context, conn *pgx.Conn, client, n int) error {
		const stride = 1_000_000_007 // a prime, so each round visits all of the client's keys, in a scattered order
		own := keys / o.Clients
		_, err := conn.Exec(ctx, "INSERT INTO events (k, _revision, type, data) VALUES ($1, $2, 'ItemAdded', $3)",
			client*own+n*stride%own, eventsPerKey+1+n/own, `{"item": 7, "quantity": 1}`)
		return err
	}
	return r, besidePostgres(ctx, o.Pprof, func(sides [2]*side, _ string) (err error) {
		for i, s := range sides {
			if err := o.load(ctx, s, eventTables[i], keys); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
		r.check("the events are equal", agree(ctx, sides, "SELECT _revision, count(*), sum(k) FROM events GROUP BY 1", 1))
		for c, operation := range []eventOperation{read, add} {
			one, err := o.compare(ctx, []string{"read one key", "conditional append"}[c], sides, operation)
			if err != nil {
				return err
			}
			r.Cases = append(r.Cases, one)
		}
		r.summarizeSides(sides)
		return nil
	})
}

// load stores the events revision by revision, so that those of one key are far apart in time.
func (o EventsOptions) load(ctx context.Context, s *side, create string, keys int) error {
	_, err := s.conn.Exec(ctx, create)
	for first, all := 0, keys*eventsPerKey; first < all && err == nil; first += eventsPerLoad {
		o.Progress("loading "+s.name, int64(first), int64(all))
		_, err = s.conn.Exec(ctx, `INSERT INTO events (k, _revision, type, data)
			SELECT i % $1, i / $1 + 1, 'ItemAdded', ('{"item": ' || i || ', "quantity": 1}')::jsonb FROM generate_series($2::int8, $3::int8) i`,
			keys, first, min(first+eventsPerLoad, all)-1)
	}
	if err == nil {
		_, err = s.conn.Exec(ctx, "VACUUM ANALYZE events")
	}
	return err
}

// eventOperation is a client's n-th request.
type eventOperation func(ctx context.Context, conn *pgx.Conn, client, n int) error

// compare returns the median run of each side.
func (o EventsOptions) compare(ctx context.Context, name string, sides [2]*side, operation eventOperation) (_ Case, err error) {
	var runs [2][eventRuns]Figures
	requests := [2][]int{make([]int, o.Clients), make([]int, o.Clients)}
	for run := range eventRuns {
		for i, s := range sides {
			o.Progress(name+" in "+s.name, int64(run), eventRuns)
			if runs[i][run], err = o.measure(ctx, s, requests[i], operation); err != nil {
				return Case{}, fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	for i := range runs {
		slices.SortFunc(runs[i][:], func(a, b Figures) int { return cmp.Compare(a.QPS, b.QPS) })
	}
	ours, peer := runs[0][eventRuns/2], runs[1][eventRuns/2]
	return Case{Name: name, Figures: ours, Peer: &peer, Ratio: round(ours.QPS / peer.QPS)}, nil
}

// measure is one run. requests counts those of each client in all runs.
func (o EventsOptions) measure(ctx context.Context, s *side, requests []int, operation eventOperation) (_ Figures, err error) {
	conns, took := make([]*pgx.Conn, o.Clients), make([][]time.Duration, o.Clients)
	for i := range conns {
		if conns[i], err = pgx.ConnectConfig(ctx, s.conn.Config()); err != nil {
			return Figures{}, err
		}
		defer func() { _ = conns[i].Close(ctx) }()
	}
	var clients errgroup.Group
	cpu, began := s.cpu(), time.Now()
	for i, conn := range conns {
		clients.Go(func() (err error) {
			for ; err == nil && (took[i] == nil || time.Since(began) < o.Duration); requests[i]++ {
				sent := time.Now()
				err = operation(ctx, conn, i, requests[i])
				took[i] = append(took[i], time.Since(sent))
			}
			return err
		})
	}
	err = clients.Wait()
	all := slices.Concat(took...)
	return Figures{QPS: round(float64(len(all)) / time.Since(began).Seconds()), CPUEach: milliseconds((s.cpu() - cpu) / time.Duration(len(all))),
		P50: milliseconds(median(all)), P99: milliseconds(quantile(all, 0.99))}, err
}
