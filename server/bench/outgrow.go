package bench

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
)

// OutgrowOptions are those of Outgrow.
type OutgrowOptions struct {
	// Keys is the number of open keys, and Width the bytes of each.
	Keys, Width int
	// Memory is the budget that the state outgrows. Ample is that of the peer; "": there is no peer.
	Memory, Ample string
	// Cases are names of views; none: all.
	Cases    []string
	Pprof    string
	Progress Progress
}

// One of every returningShare keys gets a second event.
const returningShare = 100

// openKeysView is a view that has state for each key of the stream e. It has one row for each key that returns, whose n is the key's number.
type openKeysView struct {
	name    string
	isFinal bool
	query   string
}

var openKeysViews = []openKeysView{
	{"groups", false, "SELECT max(n) AS n FROM e GROUP BY k HAVING count(*) = 2"},
	{"windows", true, "SELECT window_start, max(n) AS n FROM tumble(e, ts, '1 day') GROUP BY k, window_start HAVING count(*) = 2"},
	{"sessions", true, "SELECT window_end, max(n) AS n FROM session(e, ts, '1 day', k) GROUP BY k, window_start, window_end HAVING count(*) = 2"},
	{"join", true, "SELECT a.n FROM e a JOIN e b ON a.k = b.k AND b.ts BETWEEN a.ts AND a.ts + interval '1 day' WHERE NOT a.again AND b.again"},
	{"deduplicate", true, fmt.Sprintf("SELECT n FROM deduplicate(e, ts, '1 day', k) WHERE n %% %d = 0", returningShare)},
	{"pattern", true, `SELECT n FROM e MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES b.n AS n
		PATTERN (a b) WITHIN INTERVAL '1' DAY DEFINE a AS NOT again, b AS again)`},
	{"recent", false, "SELECT max(n) AS n FROM e WHERE ts > now() - interval '30 days' GROUP BY k HAVING count(*) = 2"},
}

// Validate returns every fault at once.
func (o OutgrowOptions) Validate() error {
	var names []string
	for _, v := range openKeysViews {
		names = append(names, v.name)
	}
	err := checkChoices("--cases", o.Cases, names...)
	if o.Keys < returningShare || o.Width < 32 || o.Width > 1<<16 {
		err = errors.Join(err, errs.New(errs.Invalid, "--keys must be at least %d, and --width between 32 and 65536", returningShare))
	}
	return err
}

// Outgrow measures views whose state is larger than memory, beside the same views with enough memory.
func Outgrow(ctx context.Context, o OutgrowOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	result := &Result{Bench: "outgrow"}
	for _, v := range openKeysViews {
		if !chosen(o.Cases, v.name) {
			continue
		}
		if o.Progress != nil {
			o.Progress(v.name, 0, 0)
		}
		run := func(memory string, f *Figures) error {
			return ServerOptions{Memory: memory}.newServer("", o.Pprof).runFresh(ctx, func(s *server, conn *pgx.Conn) error {
				r := outgrowRun{o: o, view: v, server: s, day: time.Now().UTC().AddDate(0, 0, -7).Truncate(24 * time.Hour)}
				return r.measure(ctx, conn, f)
			})
		}
		c := Case{Name: v.name}
		err := run(o.Memory, &c.Figures)
		if err == nil && o.Ample != "" {
			c.Peer = &Figures{}
			err = run(o.Ample, c.Peer)
			c.Ratio = round(c.CPU / cmp.Or(c.Peer.CPU, clockTick.Seconds()))
		}
		result.checkCase("rows", v.name, err)
		result.Cases = append(result.Cases, c)
	}
	return result, ctx.Err()
}

// outgrowRun is the run of one view on one server.
type outgrowRun struct {
	o      OutgrowOptions
	view   openKeysView
	server *server
	// day has all events but the last, which closes it.
	day time.Time
}

// measure opens all keys, kills the server, lets some keys return, and closes all. Seconds is the time from the kill until the view is readable.
func (r *outgrowRun) measure(ctx context.Context, conn *pgx.Conn, f *Figures) error {
	s := r.server
	if err := r.openKeys(ctx, conn); err != nil {
		return err
	}
	cpu, written := s.cpu(), s.written()
	s.kill()
	killed := time.Now()
	if _, err := s.start(ctx); err != nil {
		return err
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := answerRows(ctx, conn, sumOpenKeys); err != nil {
		return err
	}
	f.Seconds = seconds(time.Since(killed))
	if err := r.closeKeys(ctx, conn); err != nil {
		return err
	}
	f.CPU, f.PeakRSS = seconds(cpu+s.cpu()), s.memory.peakAnonymousMiB()
	f.MiB = round(float64(written+s.written()) / (1 << 20))
	return nil
}

const sumOpenKeys = "SET miracledb.read = latest; SET miracledb.route = row; SELECT count(*), sum(n) FROM v"

func (r *outgrowRun) openKeys(ctx context.Context, conn *pgx.Conn) error {
	view := "CREATE MATERIALIZED VIEW v AS "
	if r.view.isFinal {
		view = "CREATE MATERIALIZED VIEW v WITH (emit = 'on_window_close') AS "
	}
	const stream = "CREATE TABLE e (k text, n int, again boolean, ts timestamptz) WITH (append_only, partitions = 1, event_time = 'ts', watermark = '1 second')"
	for _, sql := range []string{stream, view + r.view.query} {
		if _, err := answerRows(ctx, conn, sql); err != nil {
			return err
		}
	}
	if err := r.produce(ctx, 1, r.day); err != nil {
		return err
	}
	_, err := answerRows(ctx, conn, sumOpenKeys)
	return err
}

func (r *outgrowRun) closeKeys(ctx context.Context, conn *pgx.Conn) error {
	if err := r.produce(ctx, returningShare, r.day.Add(12*time.Hour)); err != nil {
		return err
	}
	if _, err := conn.Exec(ctx, "INSERT INTO e VALUES ('last', 1, false, $1)", r.day.AddDate(0, 0, 3)); err != nil {
		return err
	}
	got, err := answerRows(ctx, conn, sumOpenKeys)
	if err != nil {
		return err
	}
	count := r.o.Keys / returningShare
	return same(got, [][]string{{fmt.Sprint(count), fmt.Sprint(returningShare * count * (count + 1) / 2)}}, 0)
}

// produce sends an event for each key whose number is a multiple of every, within an hour. A key is random text, so its place in the state
// is random too.
func (r *outgrowRun) produce(ctx context.Context, every int, from time.Time) error {
	client, err := bulkProducer(r.server.kafka)
	if err != nil {
		return err
	}
	defer client.Close()
	var produced kgo.FirstErrPromise
	key := make([]byte, r.o.Width/2)
	for n := every; n <= r.o.Keys; n += every {
		random := rand.NewPCG(uint64(n), 1)
		for i := range key {
			key[i] = byte(random.Uint64())
		}
		at := from.Add(time.Hour / time.Duration(r.o.Keys) * time.Duration(n)).Format(time.RFC3339Nano)
		value := fmt.Appendf(nil, `{"k":"%s","n":%d,"again":%t,"ts":"%s"}`, hex.EncodeToString(key), n, every > 1, at)
		client.Produce(ctx, &kgo.Record{Topic: "e", Value: value}, produced.Promise())
	}
	return produced.Err()
}
