package log

import (
	"bytes"
	"maps"
	"slices"
	"time"
)

// History records the changes that are not appends, so that a restore can recover the properties and partition start offsets of an earlier
// moment. A copy shares its lists with the original, and only the log that owns it may add to them.
type History struct {
	// Properties are the current values. Changes, oldest first, have the values that were replaced.
	Properties map[string][]byte `json:"properties,omitempty"`
	Changes    []PropertyChange  `json:"changes,omitempty"`
	Moves      []StartMove       `json:"moves,omitempty"`
	// ChangesCut and MovesCut are the stamps of the newest entries that were discarded to bound the lists, or zero if none were.
	ChangesCut Stamp `json:"changes_cut,omitzero"`
	MovesCut   Stamp `json:"moves_cut,omitzero"`
	// Unrecorded is the last moment at which the log was written by a release that kept no history, or zero if it never was.
	Unrecorded Stamp `json:"unrecorded,omitzero"`
	// Forks are the restores from a backup that this log descends from, oldest first.
	Forks []Fork `json:"forks,omitempty"`
	// Jumped is the time right after a large forward jump of a single node's clock. It is set only while that jump suspends retention by
	// age, and is not stored with the other fields.
	Jumped time.Time `json:"-"`
}

// Stamp is a moment between two appends.
type Stamp struct {
	After uint64    `json:"after"` // the sequence of the append before it
	Time  time.Time `json:"time"`
}

// Later reports whether s comes after t.
func (s Stamp) Later(t Stamp) bool {
	if s.After != t.After {
		return s.After > t.After
	}
	return s.Time.After(t.Time)
}

// PropertyChange holds the values that one change replaced. A nil value means that the property did not exist.
type PropertyChange struct {
	Stamp
	Before map[string][]byte `json:"before"`
}

// StartMove is a new first offset of a partition, set by retention or DeleteRecords.
type StartMove struct {
	Stamp
	Partition Partition `json:"partition"`
	Start     int64     `json:"start"`
}

// Fork is one restore. It begins a timeline: the appends from this restore up to the next one.
type Fork struct {
	// Timeline is a random id. The epoch cannot serve as the id, because two restores of one backup open the same epoch.
	Timeline string `json:"timeline"`
	// At is the moment that was restored.
	At Stamp `json:"at"`
	// Past is set when the restore went to an earlier moment than the newest position.
	Past bool `json:"past,omitempty"`
	// Resumed is the commit time of the timeline's first append, or zero if it has none yet.
	Resumed time.Time `json:"resumed,omitzero"`
}

// These limits bound a History, because every checkpoint writes all of it.
const (
	maxChanges     = 20_000
	maxChangeBytes = 8 << 20
	maxMoves       = 100_000
)

// NoteChange records that changes are about to be applied to the properties p.
func (h *History) NoteChange(at Stamp, p *Properties, changes map[string][]byte) {
	before := map[string][]byte{}
	for name, value := range changes {
		if isErasureProperty(name) {
			continue
		}
		if old := p.Values[name]; (old == nil) != (value == nil) || !bytes.Equal(old, value) {
			before[name] = old
		}
	}
	if len(before) == 0 {
		return
	}
	h.Changes = append(h.Changes, PropertyChange{at, before})
	if len(h.Changes)%64 != 0 { // measuring takes a pass over all of them
		return
	}
	size := 0
	for i, c := range slices.Backward(h.Changes) {
		for name, value := range c.Before {
			size += len(name) + len(value)
		}
		if size > maxChangeBytes || len(h.Changes)-i > maxChanges {
			h.ChangesCut, h.Changes = c.Stamp, slices.Clone(h.Changes[i+1:])
			return
		}
	}
}

// NoteMove records a new start offset of a partition.
func (h *History) NoteMove(m StartMove) {
	if h.Moves = append(h.Moves, m); len(h.Moves) > maxMoves {
		h.MovesCut, h.Moves = h.Moves[0].Stamp, h.Moves[1:]
	}
}

// Until returns the history as it was at a moment. Its properties are right unless ChangesCut or Unrecorded is later than that.
func (h History) Until(at Stamp) History {
	values := map[string][]byte{}
	maps.Copy(values, h.Properties)
	for len(h.Changes) > 0 && h.Changes[len(h.Changes)-1].Later(at) { // Undo the later changes, newest first.
		newest := len(h.Changes) - 1
		maps.Copy(values, h.Changes[newest].Before)
		h.Changes = h.Changes[:newest]
	}
	maps.DeleteFunc(values, func(_ string, value []byte) bool { return value == nil })
	h.Properties, h.Changes = values, slices.Clone(h.Changes)
	h.Moves = slices.DeleteFunc(slices.Clone(h.Moves), func(m StartMove) bool { return m.Later(at) })
	h.Forks = slices.DeleteFunc(slices.Clone(h.Forks), func(f Fork) bool { return f.At.After >= at.After })
	for _, s := range []*Stamp{&h.ChangesCut, &h.MovesCut, &h.Unrecorded} {
		if s.Later(at) {
			*s = at
		}
	}
	return h
}

// RetentionSuspendedSince returns the time from which retention by age is suspended for one retention period: the first append after a restore to the
// past, or a large forward jump of the clock. The existing records would otherwise expire at once. It is zero if neither has happened.
func (h History) RetentionSuspendedSince() time.Time {
	for _, f := range slices.Backward(h.Forks) {
		if f.Past && f.Resumed.After(h.Jumped) {
			return f.Resumed
		} else if f.Past {
			break
		}
	}
	return h.Jumped
}
