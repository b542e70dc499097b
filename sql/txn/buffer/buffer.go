package buffer

import (
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
)

const (
	// valueBytes is about what a decoded value takes beside its text.
	valueBytes = 40
	// The strides are the distances in bytes between the entries of Buffer.starts, and so bound the scan for a change by its number.
	memoryStride = 512
	diskStride   = 32 << 10
)

// Buffer is the changes of one transaction: a sequence of encoded records, whose older part may be on disk, and an index from each key to
// its last record. One goroutine uses it, except for Locks.
type Buffer struct {
	space       *spill.Space
	indexMemory limit.Bytes
	records     spill.Log
	index       *spill.Index // nil until a key is set
	scratch     []byte
	count       int
	// starts is a sparse index from the numbers of changes to their offsets. The entries starts[:sparse] point to records on disk, and are
	// at least diskStride apart.
	starts []place
	sparse int
	// size is the Size of all records, and spilledSize that of those on disk.
	size, spilledSize int64
	large             bool

	definitions []definition
	redefined   []redefinition
	snapshots   []*Snapshot
	orders      orders
	// watched is the end of the records at the last call of Watch. revised says that a record below it has been replaced, undone or redefined.
	watched int64
	revised bool
}

// place is the number of a change and the offset of its record.
type place struct {
	number int
	offset int64
}

// New returns an empty Buffer. Once it has spilled, its index takes at most about indexMemory.
func New(space *spill.Space, indexMemory limit.Bytes) *Buffer {
	return &Buffer{space: space, indexMemory: indexMemory, records: space.NewLog("changes")}
}

// Count is the number of changes, with those of dropped relations.
func (b *Buffer) Count() int { return b.count }

// Size is about how many bytes the records in memory take once they are decoded.
func (b *Buffer) Size() int64 { return b.size - b.spilledSize }

// Memory is Size plus the B-trees that sort the changes for index scans.
func (b *Buffer) Memory() limit.Bytes { return limit.Bytes(b.Size() + b.orders.bytes()) }

// Large reports whether Spill has been called.
func (b *Buffer) Large() bool { return b.large }

// Stored is the committed row that the heap has at a key. It is valid only if Known is set. Row is nil if the heap has no row there.
type Stored struct {
	Known bool
	Row   []byte
}

// Write adds a change, and keeps no reference to its memory. stored is used only for the first change of a row.
func (b *Buffer) Write(c *Change, stored Stored) (err error) {
	e := entry{last: nowhere}
	if c.Relation.Keyed() {
		if e, err = b.entry(c.Relation.ID, c.Key); err != nil {
			return err
		}
	}
	return b.write(c, stored, e)
}

// WriteUnused is Write without the lookup of the key. The row must have no key, or a key that has only been passed to LockUnused.
func (b *Buffer) WriteUnused(c *Change, stored Stored, locks Locks) error {
	return b.write(c, stored, entry{nowhere, locks})
}

// write appends the record of a change, whose key has the index entry e. The first change of a row keeps the heap's bytes as its old row if
// they are known, so that the commit can pass them on (Replaced).
func (b *Buffer) write(c *Change, stored Stored, e entry) error {
	kind, owner := byte(plainChange), b.definitionOf(c.Relation)
	if stored.Known && e.last == nowhere && (stored.Row == nil) == (c.Old == nil) {
		kind = storedChange
	}
	data := appendField(appendHeader(b.emptyScratch(), kind, uint32(owner), b.count, e.last), c.Key)
	if kind == storedChange {
		data = appendField(data, stored.Row)
	} else {
		data = appendRow(data, c.Old)
	}
	data = appendRow(data, c.New)
	if c.Moved != nil {
		data = appendRow(data, c.Moved)
	}
	if len(data) > math.MaxUint32 {
		return errs.SQL(codes.ProgramLimitExceeded, "a change of a row of %q takes more than 4 GiB", c.Relation.Name)
	}
	at := b.add(data, len(c.Old)+len(c.New))
	if n := len(b.starts); n == 0 || at-b.starts[n-1].offset >= memoryStride {
		b.starts = append(b.starts, place{b.count, at})
	}
	b.count++
	b.noteChange(owner, c.Key, e.last)
	if c.Relation.Keyed() {
		b.setEntry(c.Relation.ID, c.Key, entry{at, e.locks})
	}
	return nil
}

// Claim notes that the row at key takes a value of a unique index.
func (b *Buffer) Claim(index delta.RelationID, value, key []byte) error {
	const claimValues = 4 // A claim and its lock take about as much memory as this many row values.
	e, err := b.entry(index, value)
	if err != nil {
		return err
	}
	data := appendField(appendHeader(b.emptyScratch(), claim, uint32(index), b.count, e.last), value)
	e.last = b.add(appendField(appendField(data, nil), key), claimValues)
	b.setEntry(index, value, e)
	return nil
}

func (b *Buffer) emptyScratch() []byte { return slices.Grow(b.scratch[:0], 256) }

// add appends a record and returns its offset. values is the number of its row values, for Size.
func (b *Buffer) add(data []byte, values int) int64 {
	at := b.records.End()
	b.records.Add(data)
	b.scratch = data
	b.size += int64(len(data) + values*valueBytes)
	return at
}

// Spill moves the records to disk. An error loses nothing.
func (b *Buffer) Spill() error {
	b.large = true
	b.orders.inMemory = nil
	if err := b.records.Spill(); err != nil {
		return err
	}
	b.spilledSize = b.size
	kept := b.starts[:b.sparse]
	for _, p := range b.starts[b.sparse:] {
		if len(kept) == 0 || p.offset-kept[len(kept)-1].offset >= diskStride {
			kept = append(kept, p)
		}
	}
	b.starts, b.sparse = kept, len(kept)
	return b.boundIndex()
}

// Mark is a state of a Buffer to which Rollback can return.
type Mark struct {
	place
	size                   int64
	definitions, redefined int
}

// Mark returns the present state.
func (b *Buffer) Mark() Mark {
	return Mark{place{b.count, b.records.End()}, b.size, len(b.definitions), len(b.redefined)}
}

// Rollback returns the Buffer to the state that the Mark describes. It forgets the later changes, claimed unique values and redefinitions,
// and removes them from open snapshots too. Locks stay. After an error the Buffer can only be closed.
func (b *Buffer) Rollback(to Mark) error {
	if err := b.rollbackOrders(to.offset); err != nil {
		return err
	}
	for r, err := range b.scan(to.offset, b.records.End()) {
		if err == nil && r.previous < to.offset { // Only the first undone record of a key points to the record that remains.
			err = b.unindex(&r)
		}
		if err != nil {
			return err
		}
	}
	b.revise(to.offset)
	b.records.Truncate(to.offset)
	b.count, b.size = to.number, to.size
	b.spilledSize = min(b.spilledSize, to.size)
	b.starts = b.starts[:b.startsBefore(to.number)]
	b.sparse = min(b.sparse, len(b.starts))
	b.rollbackDefinitions(to)
	for _, s := range b.snapshots {
		s.end = place{min(s.end.number, to.number), min(s.end.offset, to.offset)}
	}
	return nil
}

// Watch makes Revised report any later change to the records so far. A bulk insert calls it when it has encoded them before the commit.
func (b *Buffer) Watch() { b.watched = b.records.End() }

// Revised reports whether a change from before a call of Watch has since been replaced, undone or redefined.
func (b *Buffer) Revised() bool { return b.revised }

func (b *Buffer) revise(offset int64) { b.revised = b.revised || offset < b.watched }

// Close removes the files. The snapshots of a Buffer that has never spilled can still be read.
func (b *Buffer) Close() {
	if !b.large {
		return
	}
	b.records.Close()
	if b.index != nil {
		b.index.Close()
	}
	if b.orders.entries != nil {
		_ = b.orders.entries.Close() // Files that remain are removed at the next start.
	}
	b.orders = orders{}
}
