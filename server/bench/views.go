package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
)

// ViewsOptions are those of Views.
type ViewsOptions struct {
	ServerOptions
	// Events is their number in each case; 0: five million.
	Events int
	// Runs is how often each case runs; 0: 1.
	Runs int
	// Cases are of groups, filters, checkpoints and orders; none: the first two.
	Cases []string
	// Formats and Shapes choose among the variants of orders; none: all.
	Formats, Shapes []string
	// Pprof is where the server answers the profiler, HOST:PORT; "": nowhere.
	Pprof    string
	Progress Progress
}

// steadyEvents are enough events that flushes, compactions and checkpoints take their lasting share of the time.
const steadyEvents = 5_000_000

// Validate returns every fault at once.
func (o ViewsOptions) Validate() error {
	err := errors.Join(checkChoices("--cases", o.Cases, "groups", "filters", "checkpoints", "orders"), checkChoices("--formats", o.Formats, orderFormats...),
		checkChoices("--shapes", o.Shapes, orderShapes...), o.validateRequests())
	if o.Events < 0 || o.Runs < 0 {
		err = errors.Join(err, errs.New(errs.Invalid, "--events and --runs cannot be negative"))
	}
	return err
}

// viewsCase is a set of views over one stream, which together count each event once, in the columns n and total.
type viewsCase struct {
	name    string
	queries []string
}

const clicksStream = "CREATE TABLE clicks (visitor bigint, site text, page int, amount int) WITH (append_only)"

// sites is the number of values in the column site, and of the views that select one each.
const sites = 200

func viewsCases() []viewsCase {
	filters := viewsCase{name: "filters"}
	for i := range sites {
		filters.queries = append(filters.queries, fmt.Sprintf("SELECT page, count(*) AS n, sum(amount) AS total FROM clicks WHERE site = 's%d' GROUP BY page", i))
	}
	return []viewsCase{{"groups", []string{"SELECT visitor, count(*) AS n, sum(amount) AS total FROM clicks GROUP BY visitor"}}, filters}
}

// generateClicks returns events and the sum of their amounts. Visitors are drawn so that five events have about four distinct visitors.
func generateClicks(n int) (clicks *events, total int64) {
	clicks, random := &events{}, rand.New(rand.NewPCG(1, 1))
	for range n {
		amount := random.Int64N(1000)
		total += amount
		clicks.addValue(func(b []byte) []byte {
			return fmt.Appendf(b, `{"visitor":%d,"site":"s%d","page":%d,"amount":%d}`, random.IntN(n*13/6), random.IntN(sites), random.IntN(15), amount)
		})
	}
	return clicks, total
}

// Views measures the server's cost per event for a GROUP BY with millions of groups, for 200 filtered views over one stream, and for each
// format and shape of records.
func Views(ctx context.Context, o ViewsOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	result := &Result{Bench: "views"}
	generated := sync.OnceValues(func() (*events, int64) { return generateClicks(cmp.Or(o.Events, steadyEvents)) })
	for _, c := range viewsCases() {
		if !chosen(o.Cases, c.name) {
			continue
		}
		clicks, total := generated()
		err := o.measureCase(ctx, result, c, clicks, total, func(s *server, conn *pgx.Conn) (Figures, error) {
			return c.load(ctx, s, conn, clicksStream, "clicks", clicks)
		})
		if err != nil {
			return nil, err
		}
	}
	if slices.Contains(o.Cases, "checkpoints") {
		clicks, _ := generated()
		measured, err := o.compare(ctx, "checkpoints", o.Pprof, cmp.Or(o.Runs, 1), func(s *server, conn *pgx.Conn) (Figures, error) { return measureCheckpoints(ctx, s, conn, clicks) })
		if err != nil {
			return nil, fmt.Errorf("checkpoints: %w", err)
		}
		result.Cases = append(result.Cases, measured)
	}
	for _, format := range orderFormats {
		for _, shape := range orderShapes {
			if !slices.Contains(o.Cases, "orders") || !chosen(o.Formats, format) || !chosen(o.Shapes, shape) {
				continue
			}
			if err := o.measureOrders(ctx, result, format, shape); err != nil {
				return nil, err
			}
		}
	}
	return result, nil
}

// measureCase adds a case to a result. load produces the values, whose amounts add up to total.
func (o ViewsOptions) measureCase(ctx context.Context, result *Result, c viewsCase, values *events, total int64, load func(*server, *pgx.Conn) (Figures, error)) error {
	if o.Progress != nil {
		o.Progress(c.name, 0, 0)
	}
	measured, err := o.compare(ctx, c.name, o.Pprof, cmp.Or(o.Runs, 1), func(s *server, conn *pgx.Conn) (Figures, error) {
		f, err := load(s, conn)
		if err == nil {
			result.checkCase("the views count every event once", c.name, c.verify(ctx, conn, int64(values.count), total))
		}
		return f, err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	result.Cases, result.PeakRSS = append(result.Cases, measured), max(result.PeakRSS, measured.PeakRSS)
	return nil
}

func (c viewsCase) load(ctx context.Context, s *server, conn *pgx.Conn, create, topic string, values *events) (Figures, error) {
	const read = "SELECT * FROM v0 LIMIT 1"
	statements := []string{create}
	for i, query := range c.queries {
		statements = append(statements, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, query))
	}
	return s.measureProduce(ctx, conn, statements, read, values, func(int) string { return topic })
}

func (c viewsCase) verify(ctx context.Context, conn *pgx.Conn, events, total int64) error {
	for i := range c.queries {
		var n, sum int64
		if err := conn.QueryRow(ctx, fmt.Sprintf("SELECT coalesce(sum(n), 0)::bigint, coalesce(sum(total), 0)::bigint FROM v%d", i)).Scan(&n, &sum); err != nil {
			return err
		}
		events, total = events-n, total-sum
	}
	if events != 0 || total != 0 {
		return fmt.Errorf("%d events and an amount of %d are missing", events, total)
	}
	return nil
}

// measureProduce runs the statements, and then measures producing the values until the query read has answered. topicOf returns the topic
// of the value with an index.
func (s *server) measureProduce(ctx context.Context, conn *pgx.Conn, statements []string, read string, values *events, topicOf func(int) string) (Figures, error) {
	for _, sql := range append(statements, read) {
		if _, err := answerRows(ctx, conn, sql); err != nil {
			return Figures{}, err
		}
	}
	client, err := bulkProducer(s.kafka, s.requests...)
	if err != nil {
		return Figures{}, err
	}
	defer client.Close()
	return s.measure(ctx, values.count, func() error {
		if err := values.produceAll(ctx, client, topicOf); err != nil {
			return err
		}
		_, err := answerRows(ctx, conn, read)
		return err
	})
}

// produceAll produces the events, and waits until they are acknowledged.
func (e *events) produceAll(ctx context.Context, client *kgo.Client, topicOf func(int) string) error {
	var produced kgo.FirstErrPromise
	sent := 0
	e.each(func(value []byte) bool {
		client.Produce(ctx, &kgo.Record{Topic: topicOf(sent), Value: value}, produced.Promise())
		sent++
		return true
	})
	return produced.Err()
}
