package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
)

// ProduceOptions configure Produce. The zero value is the default.
type ProduceOptions struct {
	Rows    []int // the sizes of the table; default 1,000,000 and 10,000,000
	Records int   // of one run; default 500,000
	Runs    int   // default 3
	ServerOptions
	Pprof    string
	Progress Progress
}

// Validate reports options that are out of range.
func (o ProduceOptions) Validate() error {
	if o.Records < 0 || o.Runs < 0 || slices.ContainsFunc(o.Rows, func(n int) bool { return n < 1 }) {
		return errs.New(errs.Invalid, "--rows, --records and --runs must be positive")
	}
	return o.validateRequests()
}

// produceKinds are measured in this order, so that the updates find a table of the stated size.
var produceKinds = [...]string{"updates", "inserts"}

// Produce measures Kafka records that update random rows of a table, and records that add rows to it. Ratios are of CPU time.
func Produce(ctx context.Context, o ProduceOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Records, o.Runs = cmp.Or(o.Records, 500_000), cmp.Or(o.Runs, 3)
	if len(o.Rows) == 0 {
		o.Rows = []int{1_000_000, 10_000_000}
	}
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &Result{Bench: "produce"}
	for _, size := range o.Rows {
		ours, err := o.measure(ctx, r, o.newServer("", o.Pprof), size)
		var theirs []Figures
		if err == nil && o.Against != "" {
			theirs, err = o.measure(ctx, r, o.newServer(o.Against, ""), size)
		}
		if err != nil {
			return nil, err
		}
		for i, kind := range produceKinds {
			c := Case{Name: fmt.Sprintf("%s, %d rows", kind, size), Figures: ours[i]}
			if theirs != nil && theirs[i].CPU > 0 {
				c.Peer, c.Ratio = &theirs[i], round(c.CPU/theirs[i].CPU)
			}
			r.Cases = append(r.Cases, c)
		}
	}
	r.Figures, r.Peer, r.Ratio = r.Cases[0].Figures, r.Cases[0].Peer, r.Cases[0].Ratio
	return r, nil
}

// producedTable is the table of one server, and what it must contain.
type producedTable struct {
	server   *server
	conn     *pgx.Conn
	producer *kgo.Client
	random   *rand.Rand
	// customers has that column of each row, by id.
	customers []int16
}

// measure starts a server with a table of some size, and returns the figures of produceKinds. They are means of the runs, because a
// median would leave out the compactions that only some runs pay for.
func (o ProduceOptions) measure(ctx context.Context, r *Result, s *server, size int) (all []Figures, err error) {
	err = s.runFresh(ctx, func(s *server, conn *pgx.Conn) (err error) {
		t := &producedTable{server: s, conn: conn, random: rand.New(rand.NewPCG(1, 1)), customers: make([]int16, size)}
		all, err = t.measure(ctx, o, r)
		return err
	})
	return all, err
}

func (t *producedTable) measure(ctx context.Context, o ProduceOptions, r *Result) (all []Figures, err error) {
	s := t.server
	if t.producer, err = bulkProducer(s.kafka, append(s.requests, kgo.DefaultProduceTopic("orders"))...); err != nil {
		return nil, err
	}
	defer t.producer.Close()
	o.Progress("loading the table", 0, 0)
	if err := t.load(ctx); err != nil {
		return nil, err
	}
	for _, kind := range produceKinds {
		before, took := s.spent(), time.Duration(0)
		for run := range o.Runs {
			o.Progress(kind, int64(run), int64(o.Runs))
			records, began := t.records(o.Records, kind == "inserts"), time.Now()
			if err := t.producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
				return nil, err
			}
			r.checkCase("a scan sees every record", kind, t.scan(ctx))
			took += time.Since(began)
		}
		if err := s.waitIdle(ctx, min(took, idleWindow)); err != nil {
			return nil, err
		}
		all = append(all, s.costSince(before, took, o.Runs*o.Records))
	}
	return all, nil
}

// load creates the table with its rows, and waits until the server is idle.
func (t *producedTable) load(ctx context.Context) error {
	began := time.Now()
	for _, statement := range []string{createOrders, "SET miracledb.read = latest", fmt.Sprintf(`INSERT INTO orders
		SELECT i, 0, 'new', 9.99, timestamp '2026-01-01', md5(i::text) FROM generate_series(0, %d) i`, len(t.customers)-1)} {
		if _, err := answerRows(ctx, t.conn, statement); err != nil {
			return err
		}
	}
	if err := t.scan(ctx); err != nil {
		return err
	}
	return t.server.waitIdle(ctx, min(time.Since(began), idleWindow))
}

// records returns n records, for new rows or for random stored rows.
func (t *producedTable) records(n int, inserts bool) []*kgo.Record {
	records := make([]*kgo.Record, n)
	for i := range records {
		id := t.random.IntN(len(t.customers))
		if inserts {
			id, t.customers = len(t.customers), append(t.customers, 0)
		}
		t.customers[id] = int16(t.random.IntN(9973))
		records[i] = &kgo.Record{Key: strconv.AppendInt(nil, int64(id), 10),
			Value: fmt.Appendf(nil, `{"id":%d,"customer":%d,"status":"paid","amount":%d.50,"placed":"2026-01-02T03:04:05","note":"%016x%016x"}`,
				id, t.customers[id], i%1000, t.random.Uint64(), t.random.Uint64())}
	}
	return records
}

// scan checks a sum over all rows, so the column store must have them too.
func (t *producedTable) scan(ctx context.Context) error {
	sum := 0
	for _, customer := range t.customers {
		sum += int(customer)
	}
	got, err := answerRows(ctx, t.conn, "SELECT count(*), sum(customer) FROM orders")
	if err != nil {
		return err
	}
	return same(got, [][]string{{strconv.Itoa(len(t.customers)), strconv.Itoa(sum)}}, 0)
}
