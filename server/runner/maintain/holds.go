package maintain

import (
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
)

// These are the names among the holders of history. The log stores the pin of the views under its name.
const (
	viewsHolder  = "views"
	windowHolder = "--history"
)

// past is the history that a replay and the readers of the past need.
type past struct {
	mu struct {
		sync.Mutex
		// replay is where the next start begins. marks say which Position was current when.
		replay log.Position
		marks  []mark
	}
}

type mark struct {
	at  time.Time
	pos log.Position
}

// note adds a mark, and forgets those that are not needed for a window of time.
func (p *past) note(now time.Time, pos log.Position, window time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.marks = append(p.mu.marks, mark{now, pos})
	for len(p.mu.marks) > 1 && now.Sub(p.mu.marks[1].at) >= window {
		p.mu.marks = p.mu.marks[1:]
	}
}

func (p *past) listReplay(delta.RelationID) []views.HistoryHold {
	p.mu.Lock()
	defer p.mu.Unlock()
	return []views.HistoryHold{{After: p.mu.replay}}
}

func (p *past) listWindow(delta.RelationID) []views.HistoryHold {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.marks) == 0 {
		return []views.HistoryHold{{}}
	}
	return []views.HistoryHold{{After: p.mu.marks[0].pos}}
}

func (c *source) registerHolds() {
	holders, p := c.o.Holders, &c.checkpoints.past
	holders.Register(viewsHolder, views.LogRecords, p.listReplay)
	holders.Register(viewsHolder, views.UndoRecords, p.listReplay)
	holders.Register(windowHolder, views.UndoRecords, p.listWindow)
	holders.Register(viewsHolder, views.WaitingChanges, c.o.scheduler.listBehind)
}

// listBehind returns a hold for each view that is behind, or for one of them.
func (s *scheduler) listBehind(id delta.RelationID) (holds []views.HistoryHold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.eachAwake {
		if k.fill == nil && (id == 0 || id == k.id) && k.from.at.Less(s.mu.newest.at) {
			holds = append(holds, views.HistoryHold{Relation: k.id, After: k.from.at})
		}
	}
	return holds
}

// retainFrom says that the next start replays the log from p. It moves the pins of the log and the floors of the undo records to what all
// holders still need.
func (c *source) retainFrom(p log.Position) error {
	o, past := c.o, &c.checkpoints.past
	past.mu.Lock()
	past.mu.replay = p
	past.mu.Unlock()
	floor, _ := o.Holders.Floor(views.UndoRecords, 0)
	o.Tables.SetUndoFloor(floor)
	o.Views.SetUndoFloor(floor)
	holds := o.Holders.Find(views.LogRecords, 0)
	var failed error
	for _, name := range o.Holders.Names(views.LogRecords) {
		i := slices.IndexFunc(holds, func(h views.HistoryHold) bool { return h.Holder == name })
		if i < 0 {
			o.Log.Unpin(name)
			continue
		}
		// Any other holder reports a Position that is gone when it reads from there.
		if err := o.Log.Pin(name, holds[i].After); name == viewsHolder {
			failed = err
		}
	}
	return failed
}
