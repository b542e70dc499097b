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

// waitList holds the changes of one append that a constraint has blocked (constraints.go), numbered in their order. These may be all records
// of a large Kafka transaction, so the changes and their keys move to disk, and only a waitEntry for each stays in memory.
type waitList struct {
	entries []waitEntry
	// changes has the encoded changes, which name their relations by an index in relations.
	changes   spill.Log
	relations []*catalog.Relation
	// numbers maps a row, a unique value or a reference (see dependencyKey) to a change's number plus one. The constants below name its key spaces.
	numbers *spill.Index
	// freed has the dependency keys of what has changed since the last call of takeUnblocked. They are noted only while isRetrying is set.
	freed      spill.Log
	isRetrying bool
	// memory is what each of changes, numbers and freed may hold in memory.
	memory int64
	buffer []byte
}

// The groups of waitList.numbers.
const (
	byRow       = iota // the last change of a row
	byViolation        // the last change that a violation has blocked
	bySupplied         // the change that would add a row or a unique value
)

type waitEntry struct {
	// end is the offset in waitList.changes that follows the change.
	end int64
	// earlier is the number plus one of the previous change that the same violation has blocked, or 0.
	earlier uint32
	state   waitState
}

type waitState uint8

const (
	stillBlocked waitState = iota
	// superseded is a change that is rejected without another try, because a later change of its row has come.
	superseded
	admitted
)

// blockedChange is a producer's change of a row, with the fault that is stored if the change is rejected.
type blockedChange struct {
	change    *ingest.RecordChange
	partition int32
	fault     ingest.Fault
}

// waitShare is the fraction of a tick's memory that each part of a waitList may take.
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

// makeRoom moves to disk what has outgrown its memory.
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

// find returns the number of the change that a group has for a dependency key.
func (l *waitList) find(group uint32, at string) (i int, found bool, err error) {
	n, err := l.numbers.Get(group, []byte(at))
	return int(n) - 1, n > 0, err
}

func (l *waitList) set(group uint32, at string, i int) { l.numbers.Set(group, []byte(at), uint64(i+1)) }

// add gives a blocked change the next number. The caller must then store the changes in the order of their numbers.
func (l *waitList) add(c *ingest.RecordChange) {
	l.set(byRow, dependencyKey(c.Relation.ID, c.Key), len(l.entries))
	l.entries = append(l.entries, waitEntry{})
}

// supersede ends the wait of an earlier change of the same row.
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
	if err := d.Err(); err != nil || c.Encoded == nil {
		return w, err
	}
	c.Row, err = rows.Decode(c.Relation, c.Encoded)
	return w, err
}

// appendNullable appends bytes that may be nil, after their length plus one.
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

// block notes that a change must be tried again once the row, unique value or reference behind its violation has changed.
func (l *waitList) block(i int, at string) error {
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
		l.set(byViolation, string(at), -1) // No change waits for it any more.
		if err := l.numbers.MakeRoom(); err != nil {
			return nil, err
		}
	}
}
