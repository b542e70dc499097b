package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// CopyOptions are those of Copy; the zero value of each is the default.
type CopyOptions struct {
	Scale    float64 // TPC-H's scale factor; default 1
	Runs     int     // of each side, in turn; default 3
	Shuffled bool    // the rows come in a random order, the same in every run
	Pprof    string  // as in FlightsOptions
	Progress Progress
}

// Validate gives every fault at once.
func (o CopyOptions) Validate() error { return TPCHOptions{Scale: o.Scale, Runs: o.Runs}.Validate() }

// Copy loads TPC-H's lineitem with its primary key by one COPY into this server and into PostgreSQL 15, in turn. It times the COPY, and
// the COPY together with a first query over all rows, which waits for the column store. Ratios are of rows a second.
func Copy(ctx context.Context, o CopyOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Scale, o.Runs = cmp.Or(o.Scale, 1), cmp.Or(o.Runs, 3)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	data, err := generateTPCH(ctx, o.Scale, o.Progress)
	if err != nil {
		return nil, err
	}
	if o.Shuffled {
		if data, err = shuffleLineitem(data); err != nil {
			return nil, err
		}
		defer func() { _ = os.RemoveAll(data.dir) }()
	}
	r := &Result{Bench: "copy"}
	err = besidePostgres(ctx, o.Pprof, func(sides [2]*side, _ string) error {
		var loads [2]lineitemLoads
		var wrong error
		for run := range o.Runs {
			for i, s := range sides {
				o.Progress("COPY into "+s.name, int64(run), int64(o.Runs))
				if err := loads[i].run(ctx, s, data); err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
			}
			wrong = errors.Join(wrong, same(loads[0].answer, loads[1].answer, 2))
		}
		r.check("sums over all rows are equal", wrong)
		r.check("rows read by key are equal", agree(ctx, sides, "SELECT l_orderkey, l_linenumber, * FROM lineitem WHERE l_orderkey = 59975", 2))
		for stage, name := range []string{"COPY lineitem", "COPY and first query"} {
			if o.Shuffled {
				name += ", shuffled"
			}
			ours, theirs := loads[0].figures(stage), loads[1].figures(stage)
			r.Cases = append(r.Cases, Case{Name: name, Figures: ours, Peer: &theirs, Ratio: round(ours.EventsPerSecond / theirs.EventsPerSecond)})
		}
		r.summarizeSides(sides)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// shuffleLineitem writes lineitem's CSV in a seeded random order into a temporary directory, which the caller removes.
func shuffleLineitem(data tpchData) (shuffled tpchData, err error) {
	text, err := os.ReadFile(data.csv("lineitem"))
	if err != nil {
		return shuffled, err
	}
	lines := slices.Collect(bytes.Lines(text))
	rows := lines[min(1, len(lines)):] // behind the header
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	if shuffled.dir, err = os.MkdirTemp("", "miracledb-shuffled-"); err != nil {
		return shuffled, err
	}
	if err = os.WriteFile(shuffled.csv("lineitem"), bytes.Join(lines, nil), 0o600); err != nil {
		_ = os.RemoveAll(shuffled.dir)
	}
	return shuffled, err
}

const lineitemSums = `SELECT l_returnflag, l_linestatus, count(*), sum(l_orderkey), sum(l_extendedprice), max(l_shipdate), sum(length(l_comment))
FROM lineitem GROUP BY 1, 2`

// lineitemLoads are the runs of one side. Times are until the COPY is acknowledged, and until the first query is answered.
type lineitemLoads struct {
	rows      int64
	wall, cpu [2][]time.Duration
	answer    [][]string
}

func (l *lineitemLoads) run(ctx context.Context, s *side, data tpchData) (err error) {
	for _, sql := range []string{"DROP TABLE IF EXISTS " + strings.Join(tpchTables, ", "), tpchSchema()} {
		if _, err := answerRows(ctx, s.conn, sql); err != nil {
			return err
		}
	}
	began, cpu := time.Now(), s.cpu()
	note := func(stage int) {
		l.wall[stage], l.cpu[stage] = append(l.wall[stage], time.Since(began)), append(l.cpu[stage], s.cpu()-cpu)
	}
	if l.rows, err = data.copyTable(ctx, s.conn, "lineitem"); err != nil {
		return err
	}
	note(0)
	if l.answer, err = answerRows(ctx, s.conn, lineitemSums); err != nil {
		return err
	}
	note(1)
	if len(l.answer) == 0 {
		return errs.New(errs.Internal, "lineitem is empty after a COPY of %d rows", l.rows)
	}
	_, err = answerRows(ctx, s.conn, "CHECKPOINT") // so that no writes are left for the other side's turn
	return err
}

func (l *lineitemLoads) figures(stage int) Figures {
	wall := median(l.wall[stage])
	return Figures{EventsPerSecond: round(float64(l.rows) / wall.Seconds()), Seconds: seconds(wall), CPU: seconds(median(l.cpu[stage]))}
}
