package exchange

import (
	"maps"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Holds has what keeps the watermarks of sharded views back, as of the last round. Only the writer has the reports of all shards.
type Holds struct {
	mu struct {
		sync.Mutex
		byView map[delta.RelationID][]ivm.Hold
	}
}

// Warnings returns the holds of a view with emit = 'on_window_close'.
func (h *Holds) Warnings(snap *catalog.Snapshot, view *catalog.Relation) (warnings []version.Warning) {
	if !view.Final {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, rel := range snap.InShards(view) {
		for _, hold := range h.mu.byView[rel.ID] {
			warnings = append(warnings, hold.Warning)
		}
	}
	return warnings
}

func (h *Holds) note(v *version.Version, view delta.RelationID, seen []version.EventTime) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.byView == nil {
		h.mu.byView = map[delta.RelationID][]ivm.Hold{}
	}
	h.mu.byView[view] = ivm.FindHolds(seen, v.Catalog, v.Time, h.mu.byView[view])
	maps.DeleteFunc(h.mu.byView, func(id delta.RelationID, holds []ivm.Hold) bool {
		_, exists := v.Catalog.ByID(id)
		return !exists || holds == nil
	})
}

func (h *Holds) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.byView = nil
}
