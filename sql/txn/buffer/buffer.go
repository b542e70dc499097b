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
	// valueBytes is the approximate memory that a decoded value takes in addition to its encoded bytes.
	valueBytes = 40
	// memoryStride and diskStride are the least distances in bytes between the entries of Buffer.starts, for records in memory and on disk. They
	// bound how far a read must scan to find a change by its number.
	memoryStride = 512
	diskStride   = 32 << 10
)

// Buffer holds the uncommitted changes of one transaction. It consists of a sequence of encoded records, whose older part may be on disk, and
// an index from each key to its last record. Only one goroutine may use it, except that others may call the method Locks.
type Buffer struct {
	space       *spill.Space
	indexMemory limit.Bytes
	records     spill.Log
	index       *spill.Index // nil until a key is set
	scratch     []byte
	count       int
	// starts is a sparse index from the sequence number of a change to the offset of its record. Its first entries, starts[:sparse], point to
	// records on disk, and have been thinned out to be at least diskStride apart.
	starts []place
	sparse int
	// size is the estimated memory that all records take when decoded, and spilledSize is the part of that for the records on disk.
	size, spilledSize int64
	large             bool

	definitions []definition
	redefined   []redefinition
	snapshots   []*Snapshot
	orders      orders
	// watched is the end offset of the records at the last call of Watch. revised is set once a change before that offset has been replaced by a
	// later change of its row, rolled back, or affected by DDL.
	watched int64
	revised bool
}

// place locates a change, by its sequence number and the offset of its record.
type place struct {
	number int
	offset int64
}

// New returns an empty Buffer. Once Spill has been called, the index of its keys takes at most about indexMemory bytes of memory.
func New(space *spill.Space, indexMemory limit.Bytes) *Buffer {
	return &Buffer{space: space, indexMemory: indexMemory, records: space.NewLog("changes")}
}

// Count returns the number of changes, including those of relations that the transaction has dropped since.
func (b *Buffer) Count() int { return b.count }

// Size returns the approximate number of bytes that the records in memory take once they are decoded.
func (b *Buffer) Size() int64 { return b.size - b.spilledSize }

// TotalSize is Size with the records on disk.
func (b *Buffer) TotalSize() int64 { return b.size }

// Memory returns Size plus the memory of the B-trees that sort the changes for index scans.
func (b *Buffer) Memory() limit.Bytes { return limit.Bytes(b.Size() + b.orders.bytes()) }

// Large reports whether Spill has been called.
func (b *Buffer) Large() bool { return b.large }

// Stored is the encoded, committed row that a table has at a key. Known is false if the caller has not looked the row up, and Row is then
// meaningless. Otherwise Row is nil if the table has no row at that key.
type Stored struct {
	Known bool
	Row   []byte
}

// Write adds a change, and keeps no reference to its memory. stored is the committed row at the change's key, if the caller knows it. It is kept
// only with the first change of a row, for Replaced.
func (b *Buffer) Write(c *Change, stored Stored) (err error) {
	e := entry{last: nowhere}
	if c.Relation.Keyed() {
		if e, err = b.entry(c.Relation.ID, c.Key); err != nil {
			return err
		}
	}
	return b.write(c, stored, e)
}

// WriteUnused is like Write, but skips the index lookup for a key that the caller knows to be new. The row must have no key, or a key that has
// only been passed to LockUnused. locks are the lock modes to keep for that key.
func (b *Buffer) WriteUnused(c *Change, stored Stored, locks Locks) error {
	return b.write(c, stored, entry{nowhere, locks})
}

// write appends the record of a change. e is the current index entry of the change's key. If this is the row's first change and the committed
// row is known, the record keeps that row's stored bytes as its old row, so that the commit can pass them on (Replaced).
func (b *Buffer) write(c *Change, stored Stored, e entry) error {
	kind, owner := byte(plainChange), b.definitionOf(c.Relation)
	// The last term requires that stored and the change agree on whether the row has existed.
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

// Claim records that the row with the given key now has the given value in a unique index. Last finds the record by the index and the value.
func (b *Buffer) Claim(index delta.RelationID, value, key []byte) error {
	const claimValues = 4 // For Size, such a record and its lock count as this many row values.
	e, err := b.entry(index, value)
	if err != nil {
		return err
	}
	data := appendField(appendHeader(b.emptyScratch(), claim, uint32(index), b.count, e.last), value)
	// A claim has an empty field for the old row, and the row's key in the field for the new row.
	e.last = b.add(appendField(appendField(data, nil), key), claimValues)
	b.setEntry(index, value, e)
	return nil
}

func (b *Buffer) emptyScratch() []byte { return slices.Grow(b.scratch[:0], 256) }

// add appends a record and returns its offset. values is the number of column values in the record, from which Size estimates its decoded size.
func (b *Buffer) add(data []byte, values int) int64 {
	at := b.records.End()
	b.records.Add(data)
	b.scratch = data
	b.size += int64(len(data) + values*valueBytes)
	return at
}

// Spill moves the records that are in memory to disk. After an error, all changes can still be read.
func (b *Buffer) Spill() error {
	b.large = true
	// The B-trees for index scans cover only records in memory. The next scan adds the spilled records to the order on disk instead.
	b.orders.inMemory = nil
	if err := b.records.Spill(); err != nil {
		return err
	}
	b.spilledSize = b.size
	// The entries of b.starts for the records that were just spilled are thinned out to diskStride.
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

// Rollback returns the Buffer to the state that the Mark describes. It forgets the later calls of Write, Claim and Redefine, and removes their
// changes from open snapshots too. Locks stay. After an error the Buffer can only be closed.
func (b *Buffer) Rollback(to Mark) error {
	if err := b.rollbackOrders(to.offset); err != nil {
		return err
	}
	for r, err := range b.scan(to.offset, b.records.End()) {
		// The index entry of a key must return to the key's last surviving record. Only the key's first undone record points to that one.
		if err == nil && r.previous < to.offset {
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

// Watch makes Revised report whether any change made so far is later replaced, rolled back or affected by DDL. A bulk insert calls it when it
// encodes those changes for the log ahead of the commit, because that encoding would then be out of date.
func (b *Buffer) Watch() { b.watched = b.records.End() }

// Revised reports whether a change from before a call of Watch has since been replaced by a later change of its row, rolled back, or affected by
// Redefine.
func (b *Buffer) Revised() bool { return b.revised }

func (b *Buffer) revise(offset int64) { b.revised = b.revised || offset < b.watched }

// Close removes the Buffer's temporary files. If Spill has never been called there are none, and open snapshots can still be read.
func (b *Buffer) Close() {
	if !b.large {
		return
	}
	b.records.Close()
	if b.index != nil {
		b.index.Close()
	}
	if b.orders.entries != nil {
		_ = b.orders.entries.Close() // The server removes leftover temporary files when it starts.
	}
	b.orders = orders{}
}
