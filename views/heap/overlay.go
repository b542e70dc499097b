package heap

import (
	"bytes"
	"maps"

	"github.com/miracledb/miracledb/internal/delta"
)

// Overlay holds the rows that a relation will have at the Position At, for the keys that change until then. It is valid over every snapshot
// from the one that it began with up to At.
type Overlay struct {
	Relation delta.RelationID
	At       delta.Position
	rows     map[string][]byte // by full key; nil: absent
}

// Len returns the number of changed keys.
func (o *Overlay) Len() int { return len(o.rows) }

// CloneAt returns a copy, which takes the edits up to a later Position.
func (o *Overlay) CloneAt(at delta.Position) *Overlay {
	return &Overlay{Relation: o.Relation, At: at, rows: maps.Clone(o.rows)}
}

// Edit is Batch.Edit for an overlay that no snapshot uses yet.
func (o *Overlay) Edit(base *Snapshot, edits []Edit) (err error) {
	if o.rows == nil {
		o.rows = map[string][]byte{}
	}
	var full, value []byte
	for _, e := range edits {
		full = appendKey(full[:0], spaceRow, o.Relation, e.Key)
		old, changed := o.rows[string(full)]
		if !changed && e.Weight != 0 {
			if old, _, err = base.Get(o.Relation, e.Key); err != nil {
				return err
			}
		}
		if value, _, err = e.over(nil, old); err != nil {
			return err
		}
		o.rows[string(full)] = bytes.Clone(value)
	}
	return nil
}

// Under returns the state at a later Position, given the overlays of the relations that will be read. Like the result of AsOf, it has no
// indexes and lives on s.
func (s *Snapshot) Under(at delta.Position, overlays []*Overlay) *Snapshot {
	p := &past{of: s, at: at}
	p.mu.relations = map[delta.RelationID]map[string][]byte{}
	for _, o := range overlays {
		p.mu.relations[o.Relation] = o.rows
	}
	return &Snapshot{s: s.s, state: s.state, epoch: s.epoch, pos: s.pos, past: p}
}
