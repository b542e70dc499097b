package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
)

// TPCCOptions are those of TPCC; the zero value of each is the default.
type TPCCOptions struct {
	Warehouses int           // default 4
	Scale      float64       // the share of the specification's items, customers and orders; default 1
	Clients    int           // default 8
	Runs       int           // of each side, in turn; default 3
	Duration   time.Duration // of a run; default 10 s
	Pprof      string        // as in FlightsOptions
	Progress   Progress
}

// Validate returns every fault at once.
func (o TPCCOptions) Validate() error {
	var faults []error
	if o.Warehouses < 0 || o.Runs < 0 || o.Duration < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--warehouses, --runs and --duration cannot be negative"))
	}
	if o.Scale != 0 && !(o.Scale >= 0.01 && o.Scale <= 1) {
		faults = append(faults, errs.New(errs.Invalid, "--scale is %v, want 0.01 to 1", o.Scale))
	}
	if o.Clients < 0 || o.Clients > maxClients {
		faults = append(faults, errs.New(errs.Invalid, "--clients is %d, want 1 to %d", o.Clients, maxClients))
	}
	return errors.Join(faults...)
}

// tpccTally is what clients have done.
type tpccTally struct {
	latencies [tpccKinds][]time.Duration
	committed [tpccKinds]int
}

func (t *tpccTally) add(other *tpccTally) {
	for kind := range tpccKinds {
		t.latencies[kind] = append(t.latencies[kind], other.latencies[kind]...)
		t.committed[kind] += other.committed[kind]
	}
}

// tpccSide is one server with the sum of its runs.
type tpccSide struct {
	*side
	tpccTally
	rates []float64
	cpu   []time.Duration // for each transaction
}

// TPCC runs TPC-C's mix of transactions without think time against this server and PostgreSQL 15 in turn, and checks consistency afterwards.
func TPCC(ctx context.Context, o TPCCOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Scale, o.Clients, o.Runs, o.Duration = cmp.Or(o.Scale, 1), cmp.Or(o.Clients, 8), cmp.Or(o.Runs, 3), cmp.Or(o.Duration, 10*time.Second)
	size := tpccSize{cmp.Or(o.Warehouses, 4), int(100_000 * o.Scale), int(3000 * o.Scale)}
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &Result{Bench: "tpcc"}
	err := besidePostgres(ctx, o.Pprof, func(sides [2]*side, _ string) error {
		both := [2]*tpccSide{{side: sides[0]}, {side: sides[1]}}
		for _, s := range both {
			if err := loadTPCC(ctx, s.conn, size, func(n int) { o.Progress("loading "+s.name, int64(n), int64(size.warehouses*tpccDistricts)) }); err != nil {
				return fmt.Errorf("loading %s: %w", s.name, err)
			}
		}
		r.check("both have the same orders", agree(ctx, sides, "SELECT count(*), sum(ol_i_id), sum(ol_amount) FROM order_line", 0))
		for n := range o.Runs {
			for _, s := range both {
				o.Progress("transactions on "+s.name, int64(n), int64(o.Runs))
				if err := s.run(ctx, o, size, n); err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
			}
		}
		o.Progress("checking consistency", 0, 0)
		for _, s := range both {
			s.check(ctx, r, size)
		}
		r.Cases = tpccCases(both[0], both[1])
		r.Figures, r.Peer, r.Ratio = r.Cases[0].Figures, r.Cases[0].Peer, r.Cases[0].Ratio
		r.Notes = append(r.Notes, fmt.Sprintf("processor time for each transaction: %.3f ms, PostgreSQL %.3f ms", r.CPUEach, r.Peer.CPUEach))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (s *tpccSide) run(ctx context.Context, o TPCCOptions, size tpccSize, round int) error {
	clients, tallies := make([]*tpccClient, o.Clients), make([]tpccTally, o.Clients)
	for i := range clients {
		conn, err := pgx.ConnectConfig(ctx, s.conn.Config())
		if err != nil {
			return err
		}
		defer conn.Close(ctx) // after the processor time is read: PostgreSQL's processes end with their connections
		clients[i] = &tpccClient{tpccRandom: newTPCCRandom(1 + round*o.Clients + i), tpccSize: size, conn: conn, w: i%size.warehouses + 1}
	}
	cpu, start := s.side.cpu(), time.Now()
	group, running := errgroup.WithContext(ctx)
	for i, c := range clients {
		group.Go(func() error {
			for began := start; began.Sub(start) < o.Duration && running.Err() == nil; began = time.Now() {
				kind := c.pick()
				committed, err := c.transact(context.WithoutCancel(ctx), kind) // watching a context would cost the client time for each statement
				if err != nil {
					return errors.Join(err, c.conn.Close(ctx)) // others may wait for its locks
				}
				tallies[i].latencies[kind] = append(tallies[i].latencies[kind], time.Since(began))
				if committed {
					tallies[i].committed[kind]++
				}
			}
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	took, used, count := time.Since(start), s.side.cpu()-cpu, 0
	for i := range tallies {
		s.add(&tallies[i])
		count += len(slices.Concat(tallies[i].latencies[:]...))
	}
	s.rates, s.cpu = append(s.rates, float64(count)/took.Seconds()), append(s.cpu, used/time.Duration(count))
	return nil
}

func (s *tpccSide) check(ctx context.Context, r *Result, size tpccSize) {
	expect := func(query string, want ...string) error {
		got, err := answerRows(ctx, s.conn, query)
		if err != nil {
			return err
		}
		return same(got, [][]string{want}, 0)
	}
	for _, n := range slices.Sorted(maps.Keys(tpccConditions)) {
		r.checkCase(s.name+" meets the consistency conditions", fmt.Sprint("condition ", n), expect(tpccConditions[n], "0"))
	}
	loaded := size.warehouses * tpccDistricts * size.customers
	r.check(s.name+" has exactly the committed orders and payments", expect("SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM history)",
		strconv.Itoa(loaded+s.committed[tpccNewOrder]), strconv.Itoa(loaded+s.committed[tpccPayment])))
}

// tpccCases are the median rate of the mix, and the latencies of each transaction.
func tpccCases(ours, theirs *tpccSide) []Case {
	latency := func(all []time.Duration) Figures {
		return Figures{P50: milliseconds(median(all)), P99: milliseconds(quantile(all, 0.99))}
	}
	mix := func(s *tpccSide) Figures {
		f := latency(slices.Concat(s.latencies[:]...))
		f.QPS, f.CPUEach, f.PeakRSS = round(medianRate(s.rates)), milliseconds(median(s.cpu)), s.memory.peakMiB()
		return f
	}
	peer := mix(theirs)
	cases := []Case{{Name: "mix", Figures: mix(ours), Peer: &peer, Ratio: round(medianRate(ours.rates) / medianRate(theirs.rates))}}
	for kind, t := range tpccMix {
		peer := latency(theirs.latencies[kind])
		cases = append(cases, Case{Name: t.name, Figures: latency(ours.latencies[kind]), Peer: &peer})
	}
	return cases
}
