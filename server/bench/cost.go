package bench

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
)

// ServerOptions say how a benchmark of the cost per event starts its servers.
type ServerOptions struct {
	// Against is another miracledb program, which runs the same work as the peer; "": none.
	Against string
	// Memory is the servers' --memory; "": their default.
	Memory string
}

// newServer returns a server that has not been started. program is "" for this program.
func (o ServerOptions) newServer(program, pprof string) *server {
	s := &server{program: program, pprof: pprof}
	if o.Memory != "" {
		s.flags = []string{"--memory", o.Memory}
	}
	return s
}

// compare runs work on fresh servers of this program and of o.Against in turn. The case has the run of each with the median CPU time, and
// the ratio of those times.
func (o ServerOptions) compare(ctx context.Context, name, pprof string, runs int, work func(*server, *pgx.Conn) (Figures, error)) (Case, error) {
	programs := slices.Compact([]string{"", o.Against})
	measured := make([][]Figures, len(programs))
	for run := range runs {
		for turn := range programs {
			i := (run + turn) % len(programs) // The second server finds the memory that the first has just freed, so they take turns at being first.
			err := o.newServer(programs[i], pprof).runFresh(ctx, func(s *server, conn *pgx.Conn) error {
				f, err := work(s, conn)
				measured[i] = append(measured[i], f)
				return err
			})
			if err != nil {
				return Case{}, err
			}
		}
	}
	for _, all := range measured {
		slices.SortFunc(all, func(a, b Figures) int { return cmp.Compare(a.CPU, b.CPU) })
	}
	c := Case{Name: name, Figures: measured[0][(runs-1)/2]}
	if o.Against != "" {
		c.Peer = &measured[1][(runs-1)/2]
		c.Ratio = round(c.CPU / max(c.Peer.CPU, clockTick.Seconds()))
	}
	return c, nil
}

// measure calls load, which returns when the views have all events. The time ends there. CPU time and written bytes also include the
// flushes, compactions and checkpoints that follow, until the server is idle.
func (s *server) measure(ctx context.Context, events int, load func() error) (Figures, error) {
	began, cpu, written := time.Now(), s.cpu(), s.written()
	if err := load(); err != nil {
		return Figures{}, err
	}
	wall := time.Since(began)
	if err := s.waitIdle(ctx, min(wall, idleWindow)); err != nil {
		return Figures{}, err
	}
	f := elapsed{wall, s.cpu() - cpu}.figures(events)
	f.CPUPerEvent, f.BytesPerEvent = round(f.CPU*1e6/float64(events)), round(float64(s.written()-written)/float64(events))
	f.PeakRSS = s.memory.peakMiB()
	return f, nil
}

// idleWindow is long enough that a server which only waits for the disk does not count as idle.
const idleWindow = time.Second

// waitIdle waits for a window of time in which the server uses at most a fiftieth of a core.
func (s *server) waitIdle(ctx context.Context, window time.Duration) error {
	return until(ctx, "the server to become idle", func() bool {
		before := s.cpu()
		return clock.Sleep(ctx, window) && s.cpu()-before <= window/50
	})
}

// written returns the bytes that the server and its children have passed to write calls.
func (s *server) written() (total int64) {
	eachProcess(s.cmd.Process.Pid, func(dir string) {
		text, _ := os.ReadFile(filepath.Join(dir, "io")) // a process that has ended adds nothing
		for line := range strings.Lines(string(text)) {
			if count, ok := strings.CutPrefix(line, "wchar:"); ok {
				n, _ := strconv.ParseInt(strings.TrimSpace(count), 10, 64) // proc(5): a number
				total += n
			}
		}
	})
	return total
}
