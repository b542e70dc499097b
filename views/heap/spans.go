package heap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// HistoryInSpans calls fn with the changes of rel after from, like History, but at a coarser granularity. It divides the Positions into
// consecutive spans, and reports one net change for each key in each span. The function end defines the spans: given a Position, it returns
// the last Position of the span that contains it. fn receives that last Position with each change.
func (s *Store) HistoryInSpans(snap *Snapshot, rel delta.RelationID, from delta.Position, end func(delta.Position) (delta.Position, error),
	fn func(delta.Position, Difference) error) (err error) {
	var until delta.Position
	// open collects the changes of the current span. It stays nil if they are all at the span's last Position, because such changes are
	// already net changes, and go straight to fn.
	var open *netChanges
	finish := func() (err error) {
		if open != nil {
			err = errors.Join(open.each(func(d Difference) error { return fn(until, d) }), open.close())
		}
		open = nil
		return err
	}
	err = s.History(snap, rel, from, func(at delta.Position, d Difference) (err error) {
		if until.Less(at) {
			if err := finish(); err != nil {
				return err
			}
			if until, err = end(at); err != nil {
				return err
			}
		}
		if open == nil && at == until {
			return fn(at, d)
		}
		if open == nil {
			open = &netChanges{spillingMap{store: s, memory: map[string][]byte{}}}
		}
		return open.add(d)
	})
	if err != nil && open != nil {
		return errors.Join(err, open.close())
	}
	if err != nil {
		return err
	}
	return finish()
}

// netChanges combines successive changes of each key into one net change, from the row before the first change to the row after the last.
type netChanges struct{ spillingMap }

func (n *netChanges) add(d Difference) error {
	key := append([]byte{spaceRow}, d.Key...) // The prefix keeps the map's key from being empty.
	earlier, found, err := n.get(key)
	if err != nil {
		return err
	}
	if found {
		d.Old, _ = decodeOptionalRow(earlier)
	}
	return n.put(key, appendOptionalRow(appendOptionalRow(nil, d.Old), d.New))
}

// appendOptionalRow appends a row, preceded by its length plus one. A nil row, which means an absent one, is encoded as a single 0.
func appendOptionalRow(b, row []byte) []byte {
	if row == nil {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, uint64(len(row))+1), row...)
}

func decodeOptionalRow(b []byte) (row, rest []byte) {
	size, n := binary.Uvarint(b)
	b = b[n:]
	if size == 0 {
		return nil, b
	}
	return b[: size-1 : size-1], b[size-1:]
}

// each calls fn, in key order, for each key whose last row differs from its first.
func (n *netChanges) each(fn func(Difference) error) error {
	visit := func(key, value []byte) error {
		d := Difference{Key: key}
		d.Old, value = decodeOptionalRow(value)
		d.New, _ = decodeOptionalRow(value)
		if d.isEmpty() {
			return nil
		}
		return fn(d)
	}
	if n.disk == nil {
		for _, key := range slices.Sorted(maps.Keys(n.memory)) {
			if err := visit([]byte(key[1:]), n.memory[key]); err != nil {
				return err
			}
		}
		return nil
	}
	err := n.spill()
	// The cursor returns the keys without their prefix.
	next, done := n.disk.Cursor([]byte{spaceRow})
	defer done()
	for err == nil {
		var key, value []byte
		if key, value, err = next(); err == io.EOF {
			return nil
		} else if err == nil {
			err = visit(bytes.Clone(key), bytes.Clone(value))
		}
	}
	return err
}
