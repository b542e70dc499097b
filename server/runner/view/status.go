package view

import (
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/version"
)

// This file reports a view's rates, usage and size, for the view's status and for EXPLAIN. Only the goroutine that owns the task may
// touch the circuit, so that goroutine copies the numbers in Describe, and other goroutines read the copy through Status and Explain.
// Rates are computed from samples of the counters, which are taken before steps (sampleStats).

const (
	// rateWindow is the period over which rates are averaged, and sampleInterval is how often the counts are sampled.
	rateWindow     = 10 * time.Second
	sampleInterval = time.Second
)

// stepStats counts what a view reads and emits.
type stepStats struct {
	// read and total are the rows read so far and the rows expected while the view is computed from its inputs. Any
	// goroutine may load them.
	read, total atomic.Int64
	changes     int64
	// usage is the time taken by all steps. The last step took lastStepTime, and ended at steppedAt.
	usage        circuit.Usage
	steps        int64
	lastStepTime time.Duration
	steppedAt    time.Time
	// running describes the step in progress, and is nil between steps. endedCPU is a copy of usage.CPU, the CPU time of the finished steps.
	// Any goroutine may load both.
	running  atomic.Pointer[runningStep]
	endedCPU atomic.Int64
	// samples are earlier values of the counters, from which rates are computed. They are taken before a step, at most once a second.
	samples []statsSample
}

type statsSample struct {
	at, steppedAt  time.Time
	changes, steps int64
	usage          circuit.Usage
	nodes          []circuit.Node
}

// status is the description of a view that its task publishes for other goroutines, which must not touch the circuit.
type status struct {
	snapshot atomic.Pointer[statusSnapshot]
	stale    atomic.Bool // stale is set if the view has changed since Describe stored the snapshot.
}

// statusSnapshot is the status of one view at one moment.
type statusSnapshot struct {
	version.Status
	program *ivm.Program
	stats   *stepStats
	samples []statsSample
	now     statsSample
}

func (v *view) takeSample(now time.Time) statsSample {
	m := statsSample{at: now, steppedAt: v.stats.steppedAt, changes: v.stats.changes, steps: v.stats.steps, usage: v.stats.usage}
	if v.isRunning() {
		m.nodes = v.program.Nodes()
	}
	return m
}

// trimSamples drops the samples that are too old for computing rates. It keeps a sample if that was taken within rateWindow, or if the
// steps that followed it ended within rateWindow, so the sample before a long step is kept although it is older. steppedAt is the end of
// the newest step.
func trimSamples(samples []statsSample, steppedAt, now time.Time) []statsSample {
	for ; len(samples) > 0; samples = samples[1:] {
		ended := steppedAt
		if len(samples) > 1 {
			ended = samples[1].steppedAt
		}
		if now.Sub(ended) <= rateWindow || now.Sub(samples[0].at) <= rateWindow {
			break
		}
	}
	return samples
}

// sampleStats samples the counts of the view before a step, at most once a second.
func (k *Task) sampleStats() {
	f, now := k.v.stats, k.o.Clock.Now()
	if n := len(f.samples); n == 0 || now.Sub(f.samples[n-1].at) >= sampleInterval {
		f.samples = append(trimSamples(f.samples, f.steppedAt, now), k.v.takeSample(now))
		k.Describe()
	}
}

// Describe copies the view's current status to where Status and Explain, which other goroutines call, can read it.
func (k *Task) Describe() {
	v := k.v
	defer k.status.stale.Store(false)
	if v == nil {
		k.status.snapshot.Store(nil)
		return
	}
	d := &statusSnapshot{stats: v.stats, program: v.program.WithWarningsFor(v.rel.Timing)}
	d.Relation, d.Backfilling = v.rel, true
	if k.Fill == nil {
		d.Backfilling, d.Broken, d.HoldsUntil = v.isBackfilling(), k.findBreak(), k.findHold().Until
		d.samples, d.now = v.stats.samples, v.takeSample(k.o.Clock.Now())
	}
	// The sample has nodes only if the view is running and is not a backfill.
	if d.now.nodes != nil {
		d.Watermark, d.Late, d.Closing = v.program.Watermark()
		d.Lateness = v.program.Lateness()
	}
	if p := d.program; p != nil {
		d.Class, d.Reason, d.Unbounded = p.Class.String(), p.Reason, p.Unbounded
	}
	if d.now.nodes != nil && v.store != nil {
		d.Disk = v.store.Bytes()
	}
	for _, n := range d.now.nodes {
		d.Entries, d.Memory = d.Entries+n.Entries, d.Memory+n.Memory
	}
	k.status.snapshot.Store(d)
}

// hasNewState reports whether the view has been computed, emptied or stopped since Describe last published its status.
func (k *Task) hasNewState() bool {
	last, v := k.status.snapshot.Load(), k.v
	if last == nil || v == nil {
		return false
	}
	wasBroken, isBroken := last.Broken != nil, k.findBreak() != nil
	return last.Backfilling != v.isBackfilling() || wasBroken != isBroken || !last.HoldsUntil.Equal(k.findHold().Until)
}

func (v *view) isBackfilling() bool { return v.isEmpty() && v.phase != waiting }

// measure sets the output rate and the resource usage in d from the samples of the last rateWindow. It returns the rate and the lag of
// each node of the circuit.
func (d *statusSnapshot) measure(now time.Time) []ivm.Activity {
	first := d.now
	// The view has used CPU time since this status was published, so a step has begun since then.
	if cpu := d.stats.readCPU(); cpu > d.now.usage.CPU {
		d.now.usage.CPU, d.now.steppedAt = cpu, now
	}
	if samples := trimSamples(d.samples, d.now.steppedAt, now); len(samples) > 0 {
		first = samples[0]
	}
	seconds := max(now.Sub(first.at), time.Second).Seconds()
	steps := time.Duration(max(d.now.steps-first.steps, 1))
	usage := func(total, before circuit.Usage) version.Usage {
		recent := total.Sub(before)
		return version.Usage{CPU: total.CPU, Load: recent.CPU.Seconds() / seconds, OwnLag: recent.Elapsed / steps}
	}
	d.Rate, d.Usage = float64(d.now.changes-first.changes)/seconds, usage(d.now.usage, first.usage)
	if step := d.stats.running.Load(); step != nil {
		d.OwnLag = max(d.OwnLag, now.Sub(step.began))
	}
	nodes := make([]ivm.Activity, len(d.now.nodes))
	for i, n := range d.now.nodes {
		var before circuit.Node
		if first.nodes != nil {
			before = first.nodes[i]
		}
		own := usage(n.Usage, before.Usage)
		nodes[i] = ivm.Activity{Rate: float64(n.Rows-before.Rows) / seconds, OwnLag: own.OwnLag}
		if len(n.Inputs) > 0 {
			d.Operators = append(d.Operators, version.OperatorUsage{Number: i, Usage: own})
		}
	}
	return nodes
}

// IsStale reports whether the view has changed since Describe last published its status. Any goroutine may call IsStale, Status and
// Explain.
func (k *Task) IsStale() bool { return k.status.stale.Load() }

// Status returns the view's status as of the last Describe. ok is false if the task had no view then.
func (k *Task) Status() (_ version.Status, ok bool) {
	last := k.status.snapshot.Load()
	if last == nil {
		return version.Status{}, false
	}
	d := *last
	d.measure(k.o.Clock.Now())
	d.Read, d.Total = d.stats.read.Load(), d.stats.total.Load()
	if d.program != nil { // A row that is only collected for an operator has most of its work ahead.
		d.Read = max(0, d.Read-d.program.WaitingRows())
	}
	return d.Status, true
}

// Explain returns the text of EXPLAIN for the view as of the last Describe. ok is false if the task had no view then.
func (k *Task) Explain() (text string, ok bool) {
	last := k.status.snapshot.Load()
	switch {
	case last == nil:
		return "", false
	case last.Broken != nil:
		return "stopped: " + last.Broken.Error(), true
	case last.Backfilling:
		return "backfilling", true
	case last.now.nodes == nil:
		return "waiting for a view that it joins", true
	}
	d := *last
	return ivm.ExplainAt(d.program, d.now.nodes, d.measure(k.o.Clock.Now())), true
}
