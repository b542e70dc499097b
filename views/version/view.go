package version

import (
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A Version is published before all materialized views have reached its Position, and each late view is added with store snapshots of its
// own. This file finds the right snapshots for a view. It also keeps the version's mirrors: copies by column, for analytical queries, of
// views that are stored by row.

// ErrSuperseded is the error with which a step is canceled when its view is being dropped or replaced. It is State.Broken from that step until
// the definition takes effect.
var ErrSuperseded = errs.New(errs.Unavailable, "the view is being dropped or replaced")

// ErrInexact is in the State.Broken of a view whose rows may differ from those of its query, until its owner accepts that.
var ErrInexact = errs.New(errs.Unavailable, "its rows may be wrong")

// State is what is known of a materialized view at a Position, apart from its rows.
type State struct {
	// Changed is the Position of the view's last change. It lets callers cache what they derive from the rows. It is zero if the view has
	// not changed since the server started.
	Changed log.Position
	// Broken is the reason why the view does not follow its query. Readable lets a session that accepts stale rows read it nevertheless,
	// because its rows may exist nowhere else.
	Broken   error
	Readable bool
	// IsRunning says that a Broken view still takes its input, and that only a loss of its own or of an input (ErrInexact) keeps it from being read.
	IsRunning bool
	// HasPast says that a Broken view may have rows that do not follow from the present rows of its inputs.
	HasPast bool
	// Closing has the event times that this shard has seen, for a sharded view that waits for a watermark.
	Closing Closing
	// Watermarks has the watermarks of the inputs of a view with emit = 'on_window_close'.
	// Exported has the watermark of each of the view's own event-time columns, for the views that read it.
	Watermarks []int64
	Exported   map[int]int64
}

// IsStopped reports whether the view, or a view that it reads, takes no input.
func (s *State) IsStopped() bool { return s.Broken != nil && !s.IsRunning }

// View is a materialized view in a version.
type View struct {
	*State
	Stores
}

// Rows returns the snapshot that has the view's rows, indexes and faults. Other views in that snapshot may be at other Positions.
func (v View) Rows() *heap.Snapshot { return v.heap }

var (
	unchanged  = &State{}
	notArrived = &State{Broken: errs.New(errs.Internal, "the view is read in a version that does not have it yet")}
)

// View returns a materialized view. For any other relation the result has the zero State.
func (v *Version) View(id delta.RelationID) View {
	if v.Of != nil {
		return v.pastView(id)
	}
	if _, missing := v.Missing[id]; !missing {
		if state, ok := v.States[id]; ok {
			return View{state, v.Stores}
		}
		return View{unchanged, v.Stores}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if view, ok := v.mu.arrived[id]; ok {
		return view
	}
	return View{notArrived, v.Stores}
}

// pastView is View for a version of the past. It rewinds the view's snapshot with undo records, and caches the result.
func (v *Version) pastView(id delta.RelationID) View {
	v.mu.Lock()
	defer v.mu.Unlock()
	if view, ok := v.mu.arrived[id]; ok {
		return view
	}
	view := v.Of.Value.View(id)
	if view.State == notArrived {
		return view
	}
	view.State = &State{Broken: view.Broken, Readable: view.Readable}
	if past, err := view.heap.AsOf(v.At); err != nil {
		view.Broken, view.Readable = err, false
	} else {
		view.heap, v.mu.owned = past, append(v.mu.owned, past)
	}
	v.putView(id, view)
	return view
}

func (v *Version) putView(id delta.RelationID, view View) {
	if v.mu.arrived == nil {
		v.mu.arrived = make(map[delta.RelationID]View, len(v.Missing))
	}
	v.mu.arrived[id] = view
}

// Add adds a missing view, and takes ownership of the snapshots in own. Where own has no snapshot, the view uses the version's.
func (v *Version) Add(id delta.RelationID, state *State, own Stores) {
	v.mu.Lock()
	defer v.mu.Unlock()
	view := View{state, v.Stores}
	if own.heap != nil {
		view.heap, v.mu.owned = own.heap, append(v.mu.owned, own.heap)
	}
	if own.columns != nil {
		view.columns, v.mu.owned = own.columns, append(v.mu.owned, own.columns)
	}
	v.putView(id, view)
}

// mirror is a copy in the column store of a view that is stored in the heap.
type mirror struct {
	snapshot *columnar.Snapshot
	read     *atomic.Bool
}

// AddMirror takes ownership of a column snapshot that has a view's rows as of the version. Each call of Mirror for the view sets read.
func (v *Version) AddMirror(id delta.RelationID, snapshot *columnar.Snapshot, read *atomic.Bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.mu.mirrors == nil {
		v.mu.mirrors = map[delta.RelationID]mirror{}
	}
	v.mu.mirrors[id], v.mu.owned = mirror{snapshot, read}, append(v.mu.owned, snapshot)
}

// Mirror returns a view's columns, if the version has them.
func (v *Version) Mirror(id delta.RelationID) (*columnar.Relation, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	found, ok := v.mu.mirrors[id]
	if !ok {
		return nil, false
	}
	found.read.Store(true)
	return found.snapshot.Relation(id)
}

// IDs returns the ids of the materialized views among some relations, for a views.Need.
func IDs(relations ...*catalog.Relation) (ids []delta.RelationID) {
	for _, rel := range relations {
		if rel.Kind == catalog.MaterializedView {
			ids = append(ids, rel.ID)
		}
	}
	return ids
}

// Inspect calls fn with the newest version that has a relation, if there is one. It is for reports, which must not wait for a slow view.
func Inspect(l *views.Latest[*Version], rel *catalog.Relation, fn func(*Version)) {
	if held, ok := l.NewestWith(rel.ID); ok {
		defer func() { _ = held.Release() }() // The error is ignored, because Release only closes snapshots.
		fn(held.Value)
	}
}

// AdviceIfInexact is the hint for ErrInexact.
const AdviceIfInexact = "Restore a backup, or accept the loss: run CREATE OR REPLACE MATERIALIZED VIEW ... WITH (discard_expired), with the same query or another. " +
	"SET miracledb.read = stale reads the rows as they are."
