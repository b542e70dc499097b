package apply

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// waitList holds the changes of one append that a constraint has blocked, until they are tried again at the end of the append
// (constraints.go). The changes are numbered in their order. They may be all records of a large Kafka transaction, so the changes and their
// keys spill to disk, and only a waitEntry for each change stays in memory.
type waitList struct {
	entries []waitEntry
	// changes has the encoded changes, which name their relations by an index in relations.
	changes   spill.Log
	relations []*catalog.Relation
	// numbers maps a row, a unique value or a reference (see dependencyKey) to a change's number plus one. The constants below name its key spaces.
	numbers *spill.Index
	// freed lists the rows, unique values and references (see dependencyKey) that have changed since the last call of takeUnblocked, and so
	// may no longer block a change. It is filled only while isRetrying is set.
	freed      spill.Log
	isRetrying bool
	// memory is how many bytes each of the fields changes, numbers and freed may hold before it spills to disk.
	memory int64
	buffer []byte
}

// These are the key spaces of waitList.numbers. Each comment says which change a key maps to.
const (
	byRow       = iota // the last change of a row
	byViolation        // the last change that a violation has blocked
	bySupplied         // the change that would add a row or a unique value
)

type waitEntry struct {
	// end is the offset in waitList.changes at which the encoded change ends.
	end int64
	// earlier links the changes that are blocked by the same row, unique value or reference. It is the previous such change's number plus one,
	// or 0 if there is none.
	earlier uint32
	state   waitState
}

type waitState uint8

const (
	stillBlocked waitState = iota
	// superseded marks a blocked change that is rejected without another try, because the append has a later change of the same row.
	superseded
	admitted
)

// blockedChange is a producer's change of a row, with the fault that is stored if the change is rejected.
type blockedChange struct {
	change    *ingest.RecordChange
	partition int32
	fault     ingest.Fault
}

// Each buffer of a waitList or an effectList may take 1/waitShare of Options.TickBytes before it spills to disk.
const waitShare = 8

func newWaitList(o *tick.Options) *waitList {
	space, memory := o.RetryingSpill(), o.TickBytes()/waitShare
	return &waitList{
		changes: space.NewLog("waiting"),
		freed:   space.NewLog("freed"),
		numbers: space.NewIndex(limit.Bytes(memory)),
		memory:  memory,
	}
}

func (l *waitList) close() {
	l.changes.Close()
	l.freed.Close()
	l.numbers.Close()
}

// makeRoom spills to disk each buffer of the list that exceeds its memory limit.
func (l *waitList) makeRoom() error {
	for _, records := range []*spill.Log{&l.changes, &l.freed} {
		if records.End()-records.Spilled() > l.memory {
			if err := records.Spill(); err != nil {
				return err
			}
		}
	}
	return l.numbers.MakeRoom()
}

// find returns the number of the change that is stored under the key at (see dependencyKey) in one key space of l.numbers.
func (l *waitList) find(group uint32, at string) (i int, found bool, err error) {
	n, err := l.numbers.Get(group, []byte(at))
	return int(n) - 1, n > 0, err
}

func (l *waitList) set(group uint32, at string, i int) { l.numbers.Set(group, []byte(at), uint64(i+1)) }

// add gives a blocked change the next number, but does not save its contents. The caller must then call store for the added changes, in the
// order of their numbers.
func (l *waitList) add(c *ingest.RecordChange) {
	l.set(byRow, dependencyKey(c.Relation.ID, c.Key), len(l.entries))
	l.entries = append(l.entries, waitEntry{})
}

// supersede marks the blocked change of the same row as c, if there is one, so that it is rejected without another try. It would otherwise
// overwrite c, which is newer.
func (l *waitList) supersede(c *ingest.RecordChange) error {
	i, found, err := l.find(byRow, dependencyKey(c.Relation.ID, c.Key))
	if found {
		l.entries[i].state = superseded
	}
	return err
}

func (l *waitList) store(i int, w *blockedChange) error {
	relation := slices.Index(l.relations, w.change.Relation)
	if relation < 0 {
		relation = len(l.relations)
		l.relations = append(l.relations, w.change.Relation)
	}
	p := l.buffer[:0]
	for _, n := range []int64{int64(relation), int64(w.partition), w.fault.Offset, w.fault.Timestamp} {
		p = binary.AppendVarint(p, n)
	}
	for _, field := range [][]byte{w.change.Key, w.change.Encoded, w.fault.Key, w.fault.Value, []byte(w.fault.Reason)} {
		p = appendNullable(p, field)
	}
	l.buffer = p
	l.changes.Add(p)
	l.entries[i].end = l.changes.End()
	return l.makeRoom()
}

func (l *waitList) load(i int) (*blockedChange, error) {
	start := int64(0)
	if i > 0 {
		start = l.entries[i-1].end
	}
	reader := l.changes.Read(start, int(l.entries[i].end-start))
	record, err := reader.Next()
	if err != nil {
		return nil, err
	}
	d := varint.NewDecoder(record)
	c := &ingest.RecordChange{Relation: l.relations[d.Int()]}
	w := &blockedChange{change: c, partition: int32(d.Int())}
	w.fault.Offset = d.Int()
	w.fault.Timestamp = d.Int()
	for _, field := range []*[]byte{&c.Key, &c.Encoded, &w.fault.Key, &w.fault.Value} {
		*field = readNullable(&d)
	}
	w.fault.Reason = string(readNullable(&d))
	// A deletion has no row to decode.
	if err := d.Err(); err != nil || c.Encoded == nil {
		return w, err
	}
	c.Row, err = rows.Decode(c.Relation, c.Encoded)
	return w, err
}

// appendNullable appends the length of field plus one, and then its bytes. It encodes a nil field as the single byte 0.
func appendNullable(dst, field []byte) []byte {
	if field == nil {
		return append(dst, 0)
	}
	return append(binary.AppendUvarint(dst, uint64(len(field))+1), field...)
}

func readNullable(d *varint.Decoder) []byte {
	n := d.Uint()
	if n == 0 {
		return nil
	}
	return d.Take(int(n - 1))
}

// block records that change i is blocked by the row, unique value or reference that the key at identifies. takeUnblocked returns the change
// once that obstacle has changed.
func (l *waitList) block(i int, at string) error {
	// Change i becomes the head of the key's linked list. find returns -1 if the list is empty, which is stored as 0.
	earlier, _, err := l.find(byViolation, at)
	l.entries[i].earlier = uint32(earlier + 1)
	l.set(byViolation, at, i)
	return err
}

// takeUnblocked returns, in ascending order, the changes whose blocking rows, unique values or references have changed since the last call.
func (l *waitList) takeUnblocked() (unblocked []int, _ error) {
	defer l.freed.Truncate(0)
	for reader := l.freed.Read(0, 0); ; {
		at, err := reader.Next()
		if errors.Is(err, io.EOF) {
			slices.Sort(unblocked)
			return unblocked, nil
		} else if err != nil {
			return nil, err
		}
		last, found, err := l.find(byViolation, string(at))
		if err != nil {
			return nil, err
		} else if !found {
			continue
		}
		for i := last; i >= 0; i = int(l.entries[i].earlier) - 1 {
			unblocked = append(unblocked, i)
		}
		l.set(byViolation, string(at), -1) // This clears the key, because no change is blocked by it any more.
		if err := l.numbers.MakeRoom(); err != nil {
			return nil, err
		}
	}
}
