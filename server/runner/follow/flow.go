package follow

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
	// flowWindow is the time over which rates are told, and markEvery how often counts are noted for them.
	flowWindow = 10 * time.Second
	markEvery  = time.Second
	// statusPatience is how long a reader of the status waits for a busy follower before it takes the last one.
	statusPatience = 250 * time.Millisecond
)

// flow counts what a view reads and emits.
type flow struct {
	// read and total are the progress of the view's computation from its inputs. Any goroutine reads them.
	read, total atomic.Int64
	changes     int64
	// marks has one entry a second while there are ticks, each made before its tick.
	marks []flowMark
}

type flowMark struct {
	at      time.Time
	changes int64
	nodes   []circuit.Node
}

// status is what the follower tells other goroutines of its views, whose circuits they must not touch.
type status struct {
	views  atomic.Pointer[[]described]
	stale  atomic.Bool // the views have changed since
	marked time.Time
}

// described is one view at one moment.
type described struct {
	version.Status
	program *ivm.Program
	flow    *flow
	marks   []flowMark
	now     flowMark
}

func (v *view) mark(now time.Time) flowMark {
	m := flowMark{at: now, changes: v.flow.changes}
	if v.synced && v.broken == nil {
		m.nodes = v.program.Nodes()
	}
	return m
}

// mark notes the views' counts before a tick, at most once a second.
func (f *follower) mark() {
	now := f.o.Clock.Now()
	due := now.Sub(f.status.marked) >= markEvery
	for _, v := range f.views {
		if due || len(v.flow.marks) == 0 {
			v.flow.marks = append(within(v.flow.marks, now), v.mark(now))
		}
	}
	if due {
		f.status.marked = now
		f.describe()
	}
}

// within gives the marks of the window that ends now.
func within(marks []flowMark, now time.Time) []flowMark {
	for len(marks) > 0 && now.Sub(marks[0].at) > flowWindow {
		marks = marks[1:]
	}
	return marks
}

// describe publishes the status of views and backfills.
func (f *follower) describe() {
	var list []described
	add := func(v *view, d described) {
		d.Relation, d.flow, d.program = v.rel, v.flow, v.program.Under(v.rel.Timing)
		if d.now.nodes != nil {
			d.Watermark, d.Late, d.Closing = v.program.Watermark()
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
	now := f.o.Clock.Now()
	for _, v := range f.views {
		add(v, described{Status: version.Status{Backfilling: !v.synced && v.broken == nil, Broken: v.broken}, marks: v.flow.marks, now: v.mark(now)})
	}
	for _, b := range f.backfills {
		add(b.view, described{Status: version.Status{Backfilling: true}})
	}
	f.status.views.Store(&list)
	f.status.stale.Store(false)
}

// rates gives the rows per second of the view and of each of its operators.
func (d *described) rates(now time.Time) (view float64, nodes []float64) {
	nodes = make([]float64, len(d.now.nodes))
	marks := within(d.marks, now)
	if len(marks) == 0 {
		return 0, nodes
	}
	seconds := max(now.Sub(marks[0].at), time.Second).Seconds()
	for i, n := range d.now.nodes {
		if marks[0].nodes != nil {
			n.Rows -= marks[0].nodes[i].Rows
		}
		nodes[i] = float64(n.Rows) / seconds
	}
	return float64(d.now.changes-marks[0].changes) / seconds, nodes
}

// described gives the newest status that can be had without a long wait.
func (r *Views) described() []described {
	s := &r.follower.status
	if s.stale.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), statusPatience)
		defer cancel()
		if r.do(ctx, func(context.Context) error { r.follower.describe(); return nil }) != nil {
			s.stale.Store(false) // the next reader does not wait for the same tick again
		}
	}
	return *s.views.Load()
}

// Status tells what the materialized views are doing. A view that is being replaced has two entries, the serving one first.
func (r *Views) Status() (list []version.Status) {
	for _, d := range r.described() {
		d.Rate, _ = d.rates(r.o.Clock.Now())
		d.Read, d.Total = d.flow.read.Load(), d.flow.total.Load()
		list = append(list, d.Status)
	}
	return list
}

// Explain tells how a view is kept; ok is false when it is not at work.
func (r *Views) Explain(id delta.RelationID) (text string, ok bool) {
	list := r.described()
	i := slices.IndexFunc(list, func(d described) bool { return d.Relation.ID == id })
	if i < 0 {
		return "", false
	}
	d := &list[i]
	switch {
	case d.Broken != nil:
		return "stopped: " + d.Broken.Error(), true
	case d.Backfilling:
		return "backfilling", true
	}
	_, rates := d.rates(r.o.Clock.Now())
	return ivm.ExplainAt(d.program, d.now.nodes, rates), true
}
