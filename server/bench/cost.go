package bench

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

// ServerOptions say how a benchmark of the cost per event starts its servers, and what it sends them.
type ServerOptions struct {
	// Against is another miracledb program, which runs the same work as the peer; "": none.
	Against string
	// Memory is the servers' --memory; "": their default.
	Memory string
	// BatchBytes bounds a producer's batches before compression; 0: maxBatchBytes. Compression is a key of compressions; "": none.
	BatchBytes  int
	Compression string
}

// A batch of a benchmark has from minBatchBytes to maxBatchBytes. Java's producer sends up to 16,384 by default.
const minBatchBytes, maxBatchBytes = 4096, 1_000_000

var compressions = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}

func (o ServerOptions) validateRequests() error {
	err := checkChoices("--compression", []string{cmp.Or(o.Compression, "none")}, slices.Sorted(maps.Keys(compressions))...)
	if o.BatchBytes != 0 && (o.BatchBytes < minBatchBytes || o.BatchBytes > maxBatchBytes) {
		err = errors.Join(err, errs.New(errs.Invalid, "--batch-bytes is %d: give %d to %d", o.BatchBytes, minBatchBytes, maxBatchBytes))
	}
	return err
}

// newServer returns a server that has not been started. program is "" for this program.
func (o ServerOptions) newServer(program, pprof string) *server {
	s := &server{program: program, pprof: pprof,
		requests: []kgo.Opt{kgo.ProducerBatchMaxBytes(int32(cmp.Or(o.BatchBytes, maxBatchBytes))), kgo.ProducerBatchCompression(compressions[o.Compression])}}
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
	began, before := time.Now(), s.spent()
	if err := load(); err != nil {
		return Figures{}, err
	}
	wall := time.Since(began)
	if err := s.waitIdle(ctx, min(wall, idleWindow)); err != nil {
		return Figures{}, err
	}
	return s.costSince(before, wall, events), nil
}

// spending is what a server has used so far. machine is the busy time of the whole machine, which also has the kernel's own threads.
type spending struct {
	user, system, machine time.Duration
	written               int64
}

func (s *server) spent() spending {
	user, system := processorTimes(s.cmd.Process.Pid)
	return spending{user, system, machineTime(), s.written()}
}

// costSince returns the figures of some events that have taken the given wall time.
func (s *server) costSince(before spending, wall time.Duration, events int) Figures {
	now := s.spent()
	user, system := now.user-before.user, now.system-before.system
	each := func(d time.Duration) float64 { return round(float64(d.Microseconds()) / float64(events)) }
	f := elapsed{wall, user + system}.figures(events)
	f.CPUPerEvent, f.UserPerEvent, f.SystemPerEvent, f.MachinePerEvent = each(user+system), each(user), each(system), each(now.machine-before.machine)
	f.BytesPerEvent, f.PeakRSS = round(float64(now.written-before.written)/float64(events)), s.memory.peakMiB()
	return f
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
