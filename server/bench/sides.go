package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"
)

// side is one of the two servers of a comparison with PostgreSQL.
type side struct {
	name, address, database string
	http                    string // ours only
	conn                    *pgx.Conn
	memory                  *memory
}

func (s *side) cpu() time.Duration { return processorTime(s.memory.pid) }

// besidePostgres starts a server and PostgreSQL 15 with settings, and calls run with both, ours first, and a directory for its files.
func besidePostgres(ctx context.Context, pprof string, run func(sides [2]*side, dir string) error, settings ...string) error {
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	peer, err := startPostgres(ctx, settings...)
	if err != nil {
		return err
	}
	defer peer.close()
	own, _, err := startServer(ctx, filepath.Join(dir, "data"), pprof)
	if err != nil {
		return err
	}
	defer own.kill()
	ours := &side{name: "MiracleDB", address: own.pg, http: own.http, database: "miracledb", memory: own.memory}
	theirs := &side{name: "PostgreSQL", address: peer.address, database: "postgres", memory: peer.memory}
	if ours.conn, err = own.connect(ctx); err != nil {
		return err
	}
	defer func() { _ = ours.conn.Close(ctx) }()
	if theirs.conn, err = peer.connect(ctx); err != nil {
		return err
	}
	defer func() { _ = theirs.conn.Close(ctx) }()
	if err := run([2]*side{ours, theirs}, dir); err != nil {
		return fmt.Errorf("%w\nthe server's last output: %s", err, own.output.String())
	}
	return nil
}

// agree fails unless both sides give the same answer; the first keys columns name its rows.
func agree(ctx context.Context, sides [2]*side, query string, keys int) error {
	got, err := answerRows(ctx, sides[0].conn, query)
	if err != nil {
		return err
	}
	want, err := answerRows(ctx, sides[1].conn, query)
	if err != nil {
		return err
	}
	return same(got, want, keys)
}

// summarizeSides sets the top level of a result to the geometric means of its cases, and the peak memory of both sides.
func (r *Result) summarizeSides(sides [2]*side) {
	mean := func(of func(Case) float64) float64 {
		var values []float64
		for _, c := range r.Cases {
			values = append(values, of(c))
		}
		return round(geometricMean(values))
	}
	figures := func(s *side, of func(Case) Figures) Figures {
		return Figures{
			EventsPerSecond: mean(func(c Case) float64 { return of(c).EventsPerSecond }),
			QPS:             mean(func(c Case) float64 { return of(c).QPS }),
			P50:             mean(func(c Case) float64 { return of(c).P50 }),
			P99:             mean(func(c Case) float64 { return of(c).P99 }),
			PeakRSS:         s.memory.peakMiB(),
		}
	}
	peer := figures(sides[1], func(c Case) Figures { return *c.Peer })
	r.Figures, r.Peer = figures(sides[0], func(c Case) Figures { return c.Figures }), &peer
	r.Ratio = mean(func(c Case) float64 { return c.Ratio })
}
