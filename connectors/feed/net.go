package feed

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// The stores pair an old row with a new one by the stored key, which a consumer may not see or use. NetChanges arranges the changes of each
// Position for the consumer, so that it can apply them one by one, whether it goes by a key or by the old and new rows.

// NetChanges is Changes for a consumer that identifies rows by a key. Each Position has at most one change for each value of the key, with
// that value's own old row, and its deletes come first. If key is nil, the relation's key is used if it is visible. Otherwise the deletes
// come first, then the updates, then the inserts. Errors: those of Changes, and 23505 while key is not unique.
func (f *Feed) NetChanges(ctx context.Context, v *version.Version, shape *Shape, key *Key, from Place, fn func(Change) error) error {
	r, n := &reader{o: &f.o, rel: shape.Relation}, &numbering{shape: shape, fn: fn}
	if r.store() == nil || key == nil && r.rel.HasVisibleKey() && shape.Unique == nil {
		return f.Changes(ctx, v, shape, from, fn)
	}
	if err := f.readable(r, v, from); err != nil {
		return err
	}
	a := &arrangement{r: r, key: key, out: n, sorted: r.o.Tally()}
	defer a.sorted.Close()
	switch {
	case from.Snapshot:
	case from.Skip > 0 && key == nil:
		a.unarranged = from.Within
	default: // If the Position was begun in the stored order, it is repeated: a change by key does no harm twice.
		from.Skip = from.Sent
	}
	from.Sent = 0
	n.fn = func(c Change) error {
		if p := &c.Resume; !p.Snapshot && p.Within != a.unarranged {
			p.Skip, p.Sent = 0, p.Skip
		}
		return fn(c)
	}
	from, err := key.begin(ctx, r, v, from)
	if err != nil {
		return err
	}
	if from, err = n.begin(ctx, r, v, from); err != nil {
		return err
	}
	if err := r.history(ctx, v, from, a.add); err != nil {
		return err
	}
	if err := a.flush(); err != nil {
		return err
	}
	if err := n.endPosition(); err != nil {
		return err
	}
	return key.end(r.rel, v.At)
}

// arrangement collects the changes of one Position. While the key is not unique it goes on collecting, so the consumer passes from one state
// that it can hold to the next.
type arrangement struct {
	r   *reader
	key *Key
	out *numbering
	// unarranged is a Position of which the consumer has some changes in the stored order. It gets the others in that order too.
	unarranged log.Position

	at     log.Position
	sorted *spill.Tally
	count  uint64
	entry  []byte
	// moves counts the updates of a unique column (Shape.Unique) at this Position, and firstMove has the first one's old and new row.
	moves     int
	firstMove [2]row.Row
}

// The classes of the changes that wait for the deletes, where there is no key.
const (
	updateClass = iota
	insertClass
)

func (a *arrangement) add(o origin, before, after row.Row) error {
	if o.at != a.at {
		if err := a.flush(); err != nil {
			return err
		}
		a.at = o.at
	}
	switch {
	case a.key != nil:
		return errors.Join(a.addKeyed(before, -1), a.addKeyed(after, 1))
	case after == nil || o.at == a.unarranged:
		return a.out.add(o.at, before, after)
	case before == nil:
		return a.putInsert(after)
	case slices.ContainsFunc(a.out.shape.Unique, func(i int) bool { return !bytes.Equal(rows.Encode(before[i:i+1]), rows.Encode(after[i:i+1])) }):
		return a.addMove(before, after)
	}
	return a.putUpdate(before, after)
}

func (a *arrangement) putInsert(after row.Row) error {
	return a.put(binary.BigEndian.AppendUint64(append(a.entry[:0], insertClass), a.count), after, 1)
}

func (a *arrangement) putUpdate(before, after row.Row) error {
	return a.put(row.EncodeRow(binary.BigEndian.AppendUint64(append(a.entry[:0], updateClass), a.count), before), after, 1)
}

// addMove adds an update of a unique column. Two of them may exchange their values, which no order of updates allows. So where there are
// several, each becomes a delete and an insert.
func (a *arrangement) addMove(before, after row.Row) error {
	a.moves++
	moves := [][2]row.Row{a.firstMove, {before, after}}
	switch {
	case a.moves == 1:
		a.firstMove = moves[1]
		return nil
	case a.moves > 2:
		moves = moves[1:]
	}
	for _, m := range moves {
		if err := a.out.add(a.at, m[0], nil); err != nil {
			return err
		}
		if err := a.putInsert(m[1]); err != nil {
			return err
		}
	}
	return nil
}

// classBytes is the length of a change's class and number.
const classBytes = 1 + 8

func (a *arrangement) addKeyed(one row.Row, weight int64) error {
	if one == nil {
		return nil
	}
	key := a.key.append(a.entry[:0], a.r.rel, one)
	if err := a.key.count(key, weight); err != nil {
		return err
	}
	return a.put(key, one, weight)
}

// put adds an entry: a prefix, a row, and the length of the prefix.
func (a *arrangement) put(prefix []byte, one row.Row, weight int64) error {
	a.count++
	a.entry = binary.BigEndian.AppendUint32(row.EncodeRow(prefix, one), uint32(len(prefix)))
	return a.sorted.Add(a.entry, weight)
}

func eachEntry(sorted *spill.Tally, fn func(prefix, encoded []byte, weight int64) error) error {
	return sorted.Each(func(entry []byte, weight int64) error {
		end := len(entry) - 4
		cut := binary.BigEndian.Uint32(entry[end:])
		return fn(entry[:cut], entry[cut:end], weight)
	})
}

// flush passes on what has been collected.
func (a *arrangement) flush() error {
	if a.moves == 1 {
		if err := a.putUpdate(a.firstMove[0], a.firstMove[1]); err != nil {
			return err
		}
	}
	a.moves = 0
	if a.count == 0 || a.key.hasDuplicates() {
		return nil
	}
	a.count = 0
	defer a.sorted.Close()
	if a.key == nil {
		return eachEntry(a.sorted, func(prefix, after []byte, _ int64) error { return a.pass(prefix[classBytes:], after) })
	}
	return EachPair(a.sorted, a.pass)
}

// EachPair calls fn with the old and the new row of each key that has changed, the deleted ones first. One of the two may be empty. An entry
// of the tally is a key, a row, and the key's length in four bytes, and its weight is negative for an old row.
func EachPair(sorted *spill.Tally, fn func(before, after []byte) error) error {
	for _, deletes := range []bool{true, false} {
		if err := eachKey(sorted, func(before, after []byte) error {
			if deletes != (len(after) == 0) {
				return nil
			}
			return fn(before, after)
		}); err != nil {
			return err
		}
	}
	return nil
}

func eachKey(sorted *spill.Tally, fn func(before, after []byte) error) error {
	var last, before, after []byte
	err := eachEntry(sorted, func(key, encoded []byte, weight int64) error {
		if last != nil && !bytes.Equal(key, last) {
			if err := fn(before, after); err != nil {
				return err
			}
			before, after = before[:0], after[:0]
		}
		last = append(last[:0], key...)
		if weight < 0 {
			before = append(before[:0], encoded...)
		} else {
			after = append(after[:0], encoded...)
		}
		return nil
	})
	if err != nil || last == nil {
		return err
	}
	return fn(before, after)
}

func (a *arrangement) pass(before, after []byte) (err error) {
	var both [2]row.Row
	for i, encoded := range [2][]byte{before, after} {
		if len(encoded) > 0 {
			if both[i], err = a.r.decode(encoded); err != nil {
				return err
			}
		}
	}
	return a.out.add(a.at, both[0], both[1])
}
