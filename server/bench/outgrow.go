package bench

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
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
	names := []string{flinkCase}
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
		own, err := o.run(ctx, v, o.Memory)
		c, saving := Case{Name: v.name, Figures: own.load}, Case{Name: v.name + ": checkpoint", Figures: own.saving}
		saving.Ratio = round(saving.MiB / max(saving.Size, 0.001))
		if err == nil && o.Ample != "" {
			var peer *outgrowRun
			peer, err = o.run(ctx, v, o.Ample)
			c.Peer, saving.Peer = &peer.load, &peer.saving
			c.Ratio = round(c.CPU / cmp.Or(c.Peer.CPU, clockTick.Seconds()))
		}
		result.checkCase("rows", v.name, err)
		result.Cases = append(result.Cases, c, saving)
	}
	if slices.Contains(o.Cases, flinkCase) {
		f, err := o.runFlink(ctx)
		result.checkCase("rows", flinkCase, err)
		result.Cases = append(result.Cases, Case{Name: flinkCase, Figures: f})
	}
	return result, ctx.Err()
}

func (o OutgrowOptions) run(ctx context.Context, v openKeysView, memory string) (*outgrowRun, error) {
	r := &outgrowRun{o: o, view: v, day: lastWeek()}
	err := ServerOptions{Memory: memory}.newServer("", o.Pprof).runFresh(ctx, func(s *server, _ *pgx.Conn) error {
		r.server = s
		return r.measure(ctx)
	})
	return r, err
}

func lastWeek() time.Time { return time.Now().UTC().AddDate(0, 0, -7).Truncate(24 * time.Hour) }

// outgrowRun is the run of one view on one server.
type outgrowRun struct {
	o      OutgrowOptions
	view   openKeysView
	server *server
	// day has all events but the last, which closes it. No event so far is later than newest.
	day, newest time.Time
	// load has the CPU time and the written bytes of the events, and the time from a kill until the view is readable. saving has the size
	// of a checkpoint, what the next one adds to it, and the time of a start from it.
	load, saving Figures
}

// measure opens all keys, kills the server, lets some keys return between two checkpoints, and closes all.
func (r *outgrowRun) measure(ctx context.Context) (err error) {
	s := r.server
	kill := func() error {
		s.kill()
		return nil
	}
	if err := r.count(ctx, r.openKeys); err != nil {
		return err
	}
	if r.load.Seconds, err = r.restart(ctx, kill); err != nil {
		return err
	}
	var before, after map[uint64]int64
	stop := func() (err error) {
		if err := r.settle(ctx); err != nil {
			return err
		}
		if err := s.stop(); err != nil {
			return err
		}
		before = after
		after, err = sizesByInode(filepath.Join(s.dir, "circuits"))
		return err
	}
	for _, work := range []func(context.Context, *pgx.Conn) error{r.returnKeys, r.closeKeys} {
		if r.saving.Seconds, err = r.restart(ctx, stop); err != nil {
			return err
		}
		if err := r.count(ctx, work); err != nil {
			return err
		}
	}
	var size, added int64
	for inode, bytes := range after {
		size += bytes
		if before[inode] != bytes {
			added += bytes
		}
	}
	r.saving.Size, r.saving.MiB = round(float64(size)/(1<<20)), round(float64(added)/(1<<20))
	r.load.PeakRSS = s.memory.peakAnonymousMiB()
	return nil
}

// settle waits for the merges that the events so far have caused, so that they count for those events. It then adds one key, because the
// checkpoint of an unchanged view would keep the files from before those merges.
func (r *outgrowRun) settle(ctx context.Context) error {
	if err := r.server.waitIdle(ctx, idleWindow); err != nil {
		return err
	}
	conn, err := r.server.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, "INSERT INTO e VALUES (gen_random_uuid()::text, 1, false, $1)", r.newest); err != nil {
		return err
	}
	_, err = answerRows(ctx, conn, "SELECT count(*) FROM v")
	return err
}

// sizesByInode lists the files below a folder. A checkpoint links the files that it shares with the one before.
func sizesByInode(dir string) (map[uint64]int64, error) {
	sizes := map[uint64]int64{}
	err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			sizes[info.Sys().(*syscall.Stat_t).Ino] = info.Size()
		}
		return err
	})
	return sizes, err
}

// count adds what the server takes for some work, until it is idle again, to the figures of the load.
func (r *outgrowRun) count(ctx context.Context, work func(context.Context, *pgx.Conn) error) error {
	s := r.server
	cpu, written := s.cpu(), s.written()
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if err := work(ctx, conn); err != nil {
		return err
	}
	err = s.waitIdle(ctx, idleWindow)
	r.load.CPU = round(r.load.CPU + (s.cpu() - cpu).Seconds())
	r.load.MiB = round(r.load.MiB + float64(s.written()-written)/(1<<20))
	return err
}

// restart returns the seconds from the end of the server until the view is readable again.
func (r *outgrowRun) restart(ctx context.Context, end func() error) (float64, error) {
	if err := end(); err != nil {
		return 0, err
	}
	ended := time.Now()
	if _, err := r.server.start(ctx); err != nil {
		return 0, err
	}
	conn, err := r.server.connect(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(ctx) }()
	_, err = answerRows(ctx, conn, sumOpenKeys)
	return seconds(time.Since(ended)), err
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
	r.newest = r.day.Add(time.Hour)
	if err := r.o.produce(ctx, r.server.kafka, 1, r.day); err != nil {
		return err
	}
	_, err := answerRows(ctx, conn, sumOpenKeys)
	return err
}

func (r *outgrowRun) returnKeys(ctx context.Context, conn *pgx.Conn) error {
	r.newest = r.day.Add(2 * time.Hour)
	if err := r.o.produce(ctx, r.server.kafka, returningShare, r.day.Add(time.Hour)); err != nil {
		return err
	}
	_, err := answerRows(ctx, conn, sumOpenKeys)
	return err
}

func (r *outgrowRun) closeKeys(ctx context.Context, conn *pgx.Conn) error {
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
func (o OutgrowOptions) produce(ctx context.Context, broker string, every int, from time.Time) error {
	client, err := bulkProducer(broker)
	if err != nil {
		return err
	}
	defer client.Close()
	var produced kgo.FirstErrPromise
	key := make([]byte, o.Width/2)
	for n := every; n <= o.Keys; n += every {
		random := rand.NewPCG(uint64(n), 1)
		for i := range key {
			key[i] = byte(random.Uint64())
		}
		at := from.Add(time.Hour / time.Duration(o.Keys) * time.Duration(n)).Format(time.RFC3339Nano)
		value := fmt.Appendf(nil, `{"k":"%s","n":%d,"again":%t,"ts":"%s"}`, hex.EncodeToString(key), n, every > 1, at)
		client.Produce(ctx, &kgo.Record{Topic: "e", Value: value}, produced.Promise())
	}
	return produced.Err()
}
