package version

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// In a sharded database each shard computes partial results of a view from its own partitions. One node, the writer, collects them and
// commits them to a table of partial results; server/runner/exchange does that. This file has the records that describe the state of this
// exchange.

// Progress says how far the writer has exchanged the partial results and watermarks of a view. It is a row of the table of partial results.
type Progress struct {
	// Through is the Position up to which the view's inputs have taken effect, or have made it unreadable (Trouble).
	Through log.Position `json:"through"`
	// Copied is the Position up to which the shards' append-only results, or their results for a Repartitioned view, have been copied to the
	// tables of partial results. It advances only when a row is copied.
	Copied log.Position `json:"copied,omitzero"`
	// Paused is set by the writer of an earlier release while it copies no rows. The stored rows may then be of any age.
	Paused bool `json:"paused,omitempty"`
	// Filled is set once all the shards' partial results for the view have been copied to the tables.
	Filled  bool    `json:"filled,omitempty"`
	Trouble Trouble `json:"trouble,omitzero"`
}

// Trouble is the reason why a view cannot be read in some shard. The zero Trouble means that it can be read.
type Trouble struct {
	Stopped string `json:"stopped,omitempty"`
	// Origin has Count faults, of which Fault is the first.
	Origin delta.RelationID `json:"origin,omitempty"`
	Fault  Fault            `json:"fault,omitzero"`
	Count  int64            `json:"count,omitempty"`
}

// Err returns the error of reading a view that has the trouble, or that is computed from a view that has it.
func (t Trouble) Err(snap *catalog.Snapshot, view *catalog.Relation) error {
	if t == (Trouble{}) {
		return nil
	}
	if origin, ok := snap.ByID(t.Origin); ok {
		return &Failure{View: view, Origin: origin, Fault: t.Fault, Count: t.Count, catalog: snap}
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has stopped following its query: %s", view.Name, t.Stopped)
}

// TroubleOf returns why this node's rows of a view cannot be read.
func (v *Version) TroubleOf(view *catalog.Relation) Trouble {
	err := cmp.Or(v.View(view.ID).Broken, v.Failure(view))
	if f, ok := errors.AsType[*Failure](err); ok {
		return Trouble{Origin: f.Origin.ID, Fault: f.Fault, Count: f.Count}
	} else if err != nil {
		return Trouble{Stopped: err.Error()}
	}
	return Trouble{}
}

// ProgressPart returns the value of the key column "part" under which the table of partial results stores a view's Progress. It is the
// negated id of the view. If internal views, called parts, compute the view in the shards, it is the negated id of the first part, so a
// view that gets new parts begins without a Progress.
func ProgressPart(view *catalog.Relation) int64 {
	if view.Stage != nil {
		return -int64(view.Stage.Parts[0].ID)
	}
	return -int64(view.ID)
}

// ProgressOf reads the Progress of an Exchanged view from the heap of tables. It is zero before the first exchange.
func ProgressOf(snap *catalog.Snapshot, tables heap.Reader, view *catalog.Relation) (p Progress, err error) {
	partials, ok := snap.Partials()
	if !ok {
		return p, nil
	}
	// The table has the columns (part, key, row). A Progress has an empty key, and JSON as its row.
	key := rows.KeyOf(nil, partials, []row.Value{row.NewInt(ProgressPart(view)), row.NewBytes(nil)})
	encoded, found, err := tables.Get(partials.ID, key)
	if err != nil || !found {
		return p, err
	}
	r, err := rows.Decode(partials, encoded)
	if err == nil {
		err = json.Unmarshal([]byte(r[2].Str()), &p)
	}
	return p, err
}

// exchangedFailure returns the error that the node which writes the log has recorded for the shards' computation of a view, or of a view
// that it reads.
func (v *Version) exchangedFailure(view *catalog.Relation) error {
	for _, source := range v.Catalog.ExchangedSources(view) {
		p, err := ProgressOf(v.Catalog, v.Tables, source)
		if err = cmp.Or(err, p.Trouble.Err(v.Catalog, view)); err != nil {
			return err
		}
	}
	return nil
}

// Closing is the progress of a sharded view's event time, in one shard or in several. It decides which windows close.
type Closing struct {
	// Times has an entry for each stream and shard.
	Times []EventTime `json:",omitempty"`
	// Late counts the rows that came behind the watermark.
	Late int64 `json:",omitempty"`
	// Watermarks are those that the view passes on, by column.
	Watermarks map[int]int64 `json:",omitempty"`
}

// With returns c combined with the Closing of another shard. Each watermark is the lower of the two.
func (c Closing) With(other Closing) Closing {
	least := maps.Clone(other.Watermarks)
	for column, at := range least {
		if own, ok := c.Watermarks[column]; ok {
			least[column] = min(at, own)
		}
	}
	return Closing{slices.Concat(c.Times, other.Times), c.Late + other.Late, least}
}

// EventTime is what a view has seen of a stream's event times in one shard. All values are in microseconds.
type EventTime struct {
	Stream delta.RelationID
	// Reached is the event time from which the view's watermark is derived. Settled is the event time that idle partitions count as having.
	Reached, Settled int64
	// Whole describes the whole stream, and Partitions each of its partitions. In each pair, the first value is the newest event time, and
	// the second is the log's time when rows last arrived.
	Whole      [2]int64
	Partitions [][2]int64
}
