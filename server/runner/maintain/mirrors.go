package maintain

import (
	"context"
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views"
)

// A mirror is a columnar copy of a view's rows for DuckDB, the analytical engine (see package viewstore). A query that needs the mirror
// builds it in turns, between the view's steps. The query waits for each turn about as long as it would take to run without the mirror:
// minTurnWait, plus turnWaitPerRow for each row of the view.
const (
	minTurnWait    = time.Second
	turnWaitPerRow = time.Microsecond
)

var errBusy = errors.New("the view is too busy to fill its mirror")

// Mirror builds the columnar copy (the mirror) of a view. It returns when the view's next snapshot has the mirror, when building has
// failed, or when the view is too busy to continue. None of these is an error. The next call continues unfinished work.
func (r *Views) Mirror(ctx context.Context, id delta.RelationID) error {
	current, err := r.o.Versions.AcquireFor(ctx, views.Need{Views: []delta.RelationID{id}})
	if err != nil {
		return err
	}
	_, done := current.Value.Mirror(id)
	release(current)
	s := r.o.scheduler
	var fill viewstore.MirrorFill
	k := s.find(id)
	for k != nil && !done {
		waiting, cancel := context.WithTimeoutCause(ctx, minTurnWait+time.Duration(r.o.Views.Stats(id).Rows)*turnWaitPerRow, errBusy)
		err := s.claim(waiting, k)
		cancel()
		if err == errBusy {
			return nil
		} else if err != nil {
			return err
		}
		done = !k.FillMirror(id, &fill)
		if shown := k.holdCurrent(); shown != nil {
			r.o.Store.AddMirror(id, shown.Value)
			release(shown)
		}
		s.unclaim(k)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// holdCurrent returns a reference to the newest snapshot of the database that shows the view's rows as they are stored at present, or nil
// if there is none. The caller has exclusive use of the task (claim), so no step changes the rows meanwhile.
func (k *task) holdCurrent() versionRef {
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !k.scheduled.Awake() && s.mu.newestVersion != nil:
		return s.mu.newestVersion.Retain()
	case k.servedVersion != nil && k.servedVersion.Value.At == k.from.At:
		return k.servedVersion.Retain()
	}
	return nil
}
