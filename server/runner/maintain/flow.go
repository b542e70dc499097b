package maintain

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// flowWindow is the period over which rates are averaged, and markEvery is how often the counts are sampled.
	flowWindow = 10 * time.Second
	markEvery  = time.Second
	// statusPatience is how long a reader of the status waits for a busy view maintainer before it settles for the
	// previous status.
	statusPatience = 250 * time.Millisecond
)

// flow counts what a view reads and emits.
type flow struct {
	// read and total are the rows read so far and the rows expected while the view is computed from its inputs. Any
	// goroutine may load them.
	read, total atomic.Int64
	changes     int64
	// usage is the time of all steps. workingSince is the start of a running step, or nil. Any goroutine may load workingSince.
	usage        circuit.Usage
	steps        int64
	workingSince atomic.Pointer[time.Time]
	// marks are samples of the counts, taken before a tick and at most once a second.
	marks []flowMark
}

type flowMark struct {
	at             time.Time
	changes, steps int64
	usage          circuit.Usage
	nodes          []circuit.Node
}

// status is the description of the views that the view maintainer publishes for other goroutines, which must not touch
// the circuits.
type status struct {
	views  atomic.Pointer[[]described]
	stale  atomic.Bool // the views have changed since they were described
	marked time.Time
}

// described is the status of one view at one moment.
type described struct {
	version.Status
	program *ivm.Program
	flow    *flow
	marks   []flowMark
	now     flowMark
}

func (v *view) mark(now time.Time) flowMark {
	m := flowMark{at: now, changes: v.flow.changes, steps: v.flow.steps, usage: v.flow.usage}
	if v.synced && v.broken == nil {
		m.nodes = v.program.Nodes()
	}
	return m
}

// mark samples the counts of the views before a tick, at most once a second.
func (mt *maintainer) mark() {
	now := mt.o.Clock.Now()
	due := now.Sub(mt.status.marked) >= markEvery
	for _, v := range mt.views {
		if due || len(v.flow.marks) == 0 {
			v.flow.marks = append(trimMarks(v.flow.marks, now), v.mark(now))
		}
	}
	if due {
		mt.status.marked = now
		mt.describe()
	}
}

// trimMarks returns the marks that are no older than flowWindow.
func trimMarks(marks []flowMark, now time.Time) []flowMark {
	for len(marks) > 0 && now.Sub(marks[0].at) > flowWindow {
		marks = marks[1:]
	}
	return marks
}

// describe publishes the status of views and backfills.
func (mt *maintainer) describe() {
	var list []described
	add := func(v *view, d described) {
		d.Relation, d.flow, d.program = v.rel, v.flow, v.program.Under(v.rel.Timing)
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
		list = append(list, d)
	}
	now := mt.o.Clock.Now()
	for _, v := range mt.views {
		add(v, described{Status: version.Status{Backfilling: !v.synced && v.broken == nil, Broken: v.broken}, marks: v.flow.marks, now: v.mark(now)})
	}
	for _, b := range mt.backfills {
		add(b.view, described{Status: version.Status{Backfilling: true}})
	}
	mt.status.views.Store(&list)
	mt.status.stale.Store(false)
}

// measure sets the rate and the usage of the view, and returns those of each node of its circuit.
func (d *described) measure(now time.Time) []ivm.Activity {
	first := d.now
	if marks := trimMarks(d.marks, now); len(marks) > 0 {
		first = marks[0]
	}
	seconds, steps := max(now.Sub(first.at), time.Second).Seconds(), time.Duration(max(d.now.steps-first.steps, 1))
	usage := func(total, before circuit.Usage) version.Usage {
		recent := total.Sub(before)
		return version.Usage{CPU: total.CPU, Load: recent.CPU.Seconds() / seconds, OwnLag: recent.Elapsed / steps}
	}
	d.Rate, d.Usage = float64(d.now.changes-first.changes)/seconds, usage(d.now.usage, first.usage)
	if since := d.flow.workingSince.Load(); since != nil {
		d.OwnLag = max(d.OwnLag, now.Sub(*since))
	}
	nodes := make([]ivm.Activity, len(d.now.nodes))
	for i, n := range d.now.nodes {
		var before circuit.Node
		if first.nodes != nil {
			before = first.nodes[i]
		}
		own := usage(n.Usage, before.Usage)
		if nodes[i] = (ivm.Activity{Rate: float64(n.Rows-before.Rows) / seconds, OwnLag: own.OwnLag}); len(n.Inputs) > 0 {
			d.Operators = append(d.Operators, version.OperatorUsage{Number: i, Usage: own})
		}
	}
	return nodes
}

// loadStatus returns the status of the views. If it is stale, loadStatus first asks the view maintainer to refresh it,
// and waits at most statusPatience for its turn.
func (r *Views) loadStatus() []described {
	s := &r.maintainer.status
	if s.stale.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), statusPatience)
		defer cancel()
		if r.doAnyTime(ctx, func(context.Context) error { r.maintainer.describe(); return nil }) != nil {
			s.stale.Store(false) // the next reader does not wait for the same tick again
		}
	}
	return *s.views.Load()
}

// Status reports what the materialized views are doing. A view that is being replaced has two entries: first the view
// that serves queries, then its replacement.
func (r *Views) Status() (list []version.Status) {
	for _, d := range r.loadStatus() {
		d.measure(r.o.Clock.Now())
		d.Read, d.Total = d.flow.read.Load(), d.flow.total.Load()
		list = append(list, d.Status)
	}
	return withoutParts(list)
}

// Explain describes how a view is maintained. ok is false when the view maintainer does not know the view.
func (r *Views) Explain(id delta.RelationID) (text string, ok bool) {
	list := r.loadStatus()
	i := slices.IndexFunc(list, func(d described) bool { return d.Relation.ID == id })
	if i < 0 {
		return "", false
	}
	d := list[i] // a copy, because measure changes it
	switch {
	case d.Broken != nil:
		return "stopped: " + d.Broken.Error(), true
	case d.Backfilling:
		return "backfilling", true
	}
	return ivm.ExplainAt(d.program, d.now.nodes, d.measure(r.o.Clock.Now())), true
}
