package bench

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// SoakOptions say how long a soak runs, and on what.
type SoakOptions struct {
	// Duration is that of the load; 0: two hours.
	Duration time.Duration
	// Rounds is the number of rounds in a second; 0: four.
	Rounds int
	// Cluster runs three members instead of one node. The figures are those of an average member.
	Cluster  bool
	Progress Progress
}

// Validate returns the fault of the options.
func (o SoakOptions) Validate() error {
	if o.Duration != 0 && o.Duration < shortestSoak {
		return errs.New(errs.Invalid, "--duration must be at least %v", shortestSoak)
	}
	if o.Rounds < 0 {
		return errs.New(errs.Invalid, "--rounds is negative")
	}
	return nil
}

const (
	shortestSoak = 20 * time.Second
	// soakKills is how often the server, or the leader, is killed in the first quarter. It then runs undisturbed, because a restart would hide a leak.
	soakKills = 3
	// allowedGrowth is by how much a figure of the last quarter may exceed that of the third.
	allowedGrowth = 0.05
)

// soakFigures are the averages of one quarter of a soak.
type soakFigures struct {
	memory, disk, files, goroutines float64
	// directories has the parts of disk.
	directories map[string]float64
	// cpu, written and sent are for one event.
	cpu, written, sent float64
}

// growthLimits name the figures that must not grow. A growth below slack is noise, such as one more journal file or a busy machine.
var growthLimits = []struct {
	name  string
	of    func(soakFigures) float64
	slack float64
}{
	{"memory in MiB", func(f soakFigures) float64 { return f.memory }, 16},
	{"disk in MiB", func(f soakFigures) float64 { return f.disk }, 4},
	{"open files", func(f soakFigures) float64 { return f.files }, 4},
	{"goroutines", func(f soakFigures) float64 { return f.goroutines }, 4},
	{"CPU microseconds per event", func(f soakFigures) float64 { return f.cpu }, 20},
	{"bytes written per event", func(f soakFigures) float64 { return f.written }, 50},
}

// checkGrowth returns an error if a figure has grown by more than allowedGrowth and more than its slack.
func checkGrowth(before, after, slack float64) error {
	if after-before > max(before*allowedGrowth, slack) {
		return fmt.Errorf("it has grown from %.1f to %.1f", before, after)
	}
	return nil
}

// Soak runs a constant load with short retentions, and checks that the results are right and that nothing grows.
func Soak(ctx context.Context, o SoakOptions) (*Result, error) {
	r := &Result{Bench: "soak"}
	load := newSoakLoad(cmp.Or(o.Rounds, 4))
	flags := []string{"--memory", "512MiB", "--history", "1m", "--table-log-retention", "1m"}
	if !o.Cluster {
		load.servers = []*server{{flags: flags}}
		return r, load.servers[0].runFresh(ctx, func(*server, *pgx.Conn) error { return runSoak(ctx, o, load, r) })
	}
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if load.members, err = startMembers(ctx, dir, flags...); err != nil {
		return nil, err
	}
	defer load.members.close()
	load.servers = load.members.all
	if err := runSoak(ctx, o, load, r); err != nil {
		return r, fmt.Errorf("%w%s", err, load.members.lastWords())
	}
	return r, nil
}

func runSoak(ctx context.Context, o SoakOptions, load *soakLoad, r *Result) error {
	defer load.close(ctx)
	if err := load.begin(ctx); err != nil {
		return err
	}
	var quarters [4]soakFigures
	var firstStart time.Duration
	seconds := int(cmp.Or(o.Duration, 2*time.Hour).Seconds()) / len(quarters)
	for q := range quarters {
		parts := 1
		if q == 0 {
			parts = soakKills
		}
		for part := range parts {
			var err error
			quarters[q], err = load.measure(ctx, seconds/parts, func(done int) {
				if o.Progress != nil {
					o.Progress("soaking", int64(q*seconds+part*seconds/parts+done), int64(len(quarters)*seconds))
				}
			})
			if err != nil {
				return err
			}
			if q == 0 {
				took, err := load.crash(ctx)
				if err != nil {
					return err
				}
				firstStart = max(firstStart, took)
			}
			r.checkCase("the results equal the model", fmt.Sprint("quarter ", q+1), load.check(ctx))
		}
		f := quarters[q]
		r.Cases = append(r.Cases, Case{Name: fmt.Sprintf("quarter %d, %.0f open files, %.0f goroutines, %.1f bytes written per byte sent", q+1, f.files, f.goroutines, f.written/f.sent),
			Figures: Figures{PeakRSS: round(f.memory), MiB: round(f.disk), CPUPerEvent: round(f.cpu), BytesPerEvent: round(f.written)}})
	}
	for _, limit := range growthLimits {
		r.check("no growth of "+limit.name, checkGrowth(limit.of(quarters[2]), limit.of(quarters[3]), limit.slack))
	}
	r.Notes = append(r.Notes, describeGrownDirectories(quarters)...)
	lastStart, err := load.crash(ctx)
	if err != nil {
		return err
	}
	r.checkCase("the results equal the model", "after the last kill", load.check(ctx))
	r.check("no growth of CPU seconds per start", checkGrowth(firstStart.Seconds(), lastStart.Seconds(), 1)) // a replay covers up to one checkpoint's interval
	return nil
}

// measure runs the load for some seconds, and samples the servers after every few.
func (l *soakLoad) measure(ctx context.Context, seconds int, progress func(done int)) (f soakFigures, err error) {
	const sampleEvery = 7 // no period of the server or the load is a multiple of it
	before := l.readTotals()
	f.directories = map[string]float64{}
	samples := (seconds + sampleEvery - 1) / sampleEvery
	for done := range seconds {
		if err := l.runSecond(ctx); err != nil {
			return f, err
		}
		progress(done + 1)
		if done%sampleEvery != 0 {
			continue
		}
		if err := l.addSample(&f, 1/float64(samples*len(l.servers))); err != nil {
			return f, err
		}
	}
	after, events := l.readTotals(), float64(seconds*l.pace*soakEvents)
	f.cpu = (after.cpu - before.cpu) / events
	f.written = (after.written - before.written) / events
	f.sent = (after.sent - before.sent) / events
	return f, nil
}

// readTotals returns the figures that only rise while the servers run.
func (l *soakLoad) readTotals() soakFigures {
	f := soakFigures{sent: float64(l.sent)}
	for _, s := range l.servers {
		f.cpu += float64(s.cpu().Microseconds()) / float64(len(l.servers))
		f.written += float64(s.written()) / float64(len(l.servers))
	}
	return f
}

// addSample adds what the servers hold now to an average.
func (l *soakLoad) addSample(f *soakFigures, weight float64) error {
	for _, s := range l.servers {
		metrics, err := s.readMetrics()
		if err != nil {
			return err
		}
		sizes, err := l.measureDisk(s)
		if err != nil {
			return err
		}
		f.memory += weight * float64(residentTree(s.cmd.Process.Pid)) / (1 << 20)
		for dir, size := range sizes {
			share := weight * float64(size) / (1 << 20)
			f.disk += share
			f.directories[dir] += share
		}
		f.files += weight * metrics["process_open_fds"]
		f.goroutines += weight * metrics["go_goroutines"]
	}
	return nil
}

// readMetrics returns the server's metrics that have no labels.
func (s *server) readMetrics() (map[string]float64, error) {
	answer, err := http.Get("http://" + s.http + "/metrics")
	if err != nil {
		return nil, err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	metrics := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			metrics[name], _ = strconv.ParseFloat(value, 64) // a comment has no number
		}
	}
	if err == nil && metrics["go_goroutines"] == 0 {
		err = errs.New(errs.Unavailable, "the server answers for its metrics with %s", answer.Status)
	}
	return metrics, err
}
