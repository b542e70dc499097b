package node

import (
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// An update of a watch that takes longer than slowUpdate is repeated only after searchPause times as long. It ends after longestUpdate.
	slowUpdate, longestUpdate = 250 * time.Millisecond, time.Second
)

// sourceWatch is the watch of the columns of a table's source.
type sourceWatch struct {
	ingest.SourceWatch
	pausedUntil time.Time
}

// of returns w, which may be nil, or a new watch if the table has another definition.
func (w *sourceWatch) of(table *catalog.Relation) *sourceWatch {
	if w != nil && w.Table.Version == table.Version {
		return w
	}
	return &sourceWatch{SourceWatch: ingest.SourceWatch{Table: table}}
}

func (n *Node) raiseLackingAlarm(ctx context.Context, w *sourceWatch, raise func(severity, message, hint string)) {
	if began := time.Now(); !began.Before(w.pausedUntil) {
		ctx, cancel := context.WithTimeout(ctx, longestUpdate)
		defer cancel()
		_ = w.Update(ctx, n.Log, n.Catalog.Layouts(w.Table), n.codec) // The next update reads the same records again.
		if took := time.Since(began); took > slowUpdate {
			w.pausedUntil = began.Add(searchPause * took)
		}
	}
	if w.Lacking != "" {
		raise("error", fmt.Sprintf("table %q differs from its source: the newest change event has no field for the column %q", w.Table.Name, w.Lacking),
			fmt.Sprintf("Drop or rename the column as on the source. If only this table is to have it, list it in the option %s.", mapping.IgnoredFields))
	}
}
