package viewstore

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// The journal of an append-only view holds the view's newest rows until the column store has made them durable. It is kept in the heap of
// views, the key-value store to which each step commits. This file implements its format, which docs/internals/format/heap.md specifies.
// Each entry is an entryHeader followed by a chunk of encoded rows. A separate record, the head, says which rows the view has.

// headsIndex is the id of the internal index that stores the head, which is the range of row numbers, of each append-only view.
const headsIndex = version.Failures

// head says which rows an append-only view has. Rows are identified by their ordinals, which count them in order: see columnar.Derived.
type head struct {
	// First is the ordinal of the oldest row that has not been removed, and Next that of the next row.
	First, Next int64
	// Birth is the Position at which the view's rows were created. It distinguishes the view from an earlier view with the same id whose
	// definition never committed. Restarted is the Position at which all rows were last replaced. Lost is the Position up to which the view's
	// changes can no longer be read.
	Birth, Restarted, Lost log.Position
}

func headKey(view delta.RelationID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(view)) }

func (h *head) write(b *Batch, view delta.RelationID) error {
	value, err := binary.Append(nil, binary.BigEndian, h)
	if err != nil {
		return err
	}
	return b.SetIndex(headsIndex, headKey(view), value)
}

func decodeHead(value []byte) (h head, err error) {
	if _, err = binary.Decode(value, binary.BigEndian, &h); err != nil {
		err = errs.New(errs.Corrupt, "the head of an append-only view: %w", err)
	}
	return h, err
}

// readHead returns the range of row numbers that an append-only view has. The result is zero if the view has stored nothing yet.
func readHead(from heap.Reader, view delta.RelationID) (head, error) {
	value, found, err := from.GetIndex(headsIndex, headKey(view))
	if err != nil || !found {
		return head{}, err
	}
	return decodeHead(value)
}

// readHeads returns the heads of all append-only views.
func readHeads(from heap.Reader) (_ map[delta.RelationID]head, err error) {
	heads, it := map[delta.RelationID]head{}, from.IndexScan(headsIndex, nil, nil, false)
	for err == nil && it.Next() {
		heads[delta.RelationID(binary.BigEndian.Uint64(it.Key()))], err = decodeHead(it.Value())
	}
	return heads, errors.Join(err, it.Err(), it.Close())
}

// chunkBytes is the size from which a journal entry takes no further rows.
const chunkBytes = 256 << 10

// chunks is a pool of the buffers in which journal entries are encoded. All views share it, so that an idle view holds no buffer.
var chunks = sync.Pool{New: func() any { return new([]byte) }}

// appendRow adds a row to a chunk, which is a sequence of encoded rows, each after its length in four bytes.
func appendRow(chunk []byte, r row.Row) []byte {
	start := len(chunk)
	chunk = row.EncodeRow(append(chunk, 0, 0, 0, 0), r)
	binary.BigEndian.PutUint32(chunk[start:], uint32(len(chunk)-start-4))
	return chunk
}

// eachInChunk calls fn with each row of a chunk. The row is valid only during the call.
func eachInChunk(rel *catalog.Relation, chunk []byte, fn func(row.Row) error) (err error) {
	var r row.Row
	for len(chunk) > 0 && err == nil {
		if len(chunk) < 4 || int(binary.BigEndian.Uint32(chunk)) > len(chunk)-4 {
			return errs.New(errs.Corrupt, "the journal of materialized view %q has an incomplete row", rel.Name)
		}
		end := 4 + int(binary.BigEndian.Uint32(chunk))
		if r, err = rows.DecodeBorrowed(rel, chunk[4:end], r); err == nil {
			err = fn(r)
		}
		chunk = chunk[end:]
	}
	return err
}

// entryHeader precedes the encoded rows in each entry of a view's journal. The journal is stored as a queue of the key-value
// store, under the view's id.
type entryHeader struct {
	// First is the row number (ordinal) of the entry's first row. At is the end Position of the tick that produced the rows, and Time is
	// their arrival time in Unix microseconds.
	First int64
	At    log.Position
	Time  int64
}

// entryKey returns the key of the journal entry whose last row has the ordinal end-1.
func entryKey(end int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(end)) }

// errStopScan is returned by the callback of a scan in order to end the scan early. It indicates no failure.
var errStopScan = errors.New("the scan has read enough")

// scanJournal calls fn with each entry of a view's journal, starting at the first entry that has a row whose number is at least ordinal.
// chunk has the entry's encoded rows, and is valid only during the call. fn may return errStopScan to end the scan.
func scanJournal(from heap.Reader, view delta.RelationID, ordinal int64, fn func(h entryHeader, chunk []byte) error) error {
	err := heap.EachQueued(from, view, entryKey(ordinal+1), func(entry []byte) error {
		var h entryHeader
		n, err := binary.Decode(entry, binary.BigEndian, &h)
		if err != nil {
			return errs.New(errs.Corrupt, "the journal of materialized view %d: %w", view, err)
		}
		return fn(h, entry[n:])
	})
	if errors.Is(err, errStopScan) {
		return nil
	}
	return err
}
