package heap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Loader bulk-loads changes of one relation, given in key order. It writes them straight into sorted files, which the batch's commit
// ingests.
type Loader struct {
	batch      *Batch
	rel        delta.RelationID
	stored     *pebble.Iterator // an iterator over the existing rows, positioned at or after the last key given to Put
	rows, undo *sortedQueue
	blocks     undoWriter // groups the undo records into blocks, which it writes to the queue named undo
	last, buf  []byte
	statsDelta Stats
}

// Load bulk-loads changes of rel. It calls fill, which must pass the changes to the Loader in key order. The batch must not read or write
// rows of rel in any other way, before or afterwards.
func (b *Batch) Load(rel delta.RelationID, fill func(*Loader) error) error {
	// The Loader's files must be ingested by the commit, and only a batch that has spilled to disk is committed by ingestion.
	if err := b.spill(); err != nil {
		return err
	}
	lo, hi := bounds(spaceRow, rel, nil, nil)
	stored, err := b.store.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return b.fail(err)
	}
	stored.First()
	l := &Loader{batch: b, rel: rel, stored: stored}
	l.rows, l.undo = b.newSortedQueue(fmt.Sprint("rows-", rel)), b.newSortedQueue(fmt.Sprint("undo-", rel))
	l.blocks = b.newUndoWriter(rel, nil, l.undo.put)
	err = errors.Join(fill(l), l.blocks.flush(), l.rows.close(), l.undo.close(), stored.Close())
	b.loadedFiles = append(append(b.loadedFiles, l.rows.paths...), l.undo.paths...)
	b.addStats(rel, l.statsDelta.Rows, int(l.statsDelta.Bytes))
	// The entry records that rel has undo records, which the store must remove once they are obsolete.
	b.undoRelations[rel] = nil
	return b.fail(err)
}

// Put writes a row, or deletes it if row is nil. Each key must be greater than the previous key. old is the replaced row, or nil if there
// was none. It is valid until the next call.
func (l *Loader) Put(key, row []byte) (old []byte, err error) {
	if l.last != nil && bytes.Compare(l.last[prefixSize:], key) >= 0 {
		return nil, errs.New(errs.Internal, "heap: key %x is loaded out of order", key)
	}
	l.last = appendKey(l.last[:0], spaceRow, l.rel, key)
	// Deleting a row that does not exist writes nothing.
	if old, err = l.read(l.last); err != nil || old == nil && row == nil {
		return nil, err
	}
	if old != nil {
		l.statsDelta = Stats{l.statsDelta.Rows - 1, l.statsDelta.Bytes - int64(len(key)+len(old))}
	}
	if row != nil {
		l.statsDelta = Stats{l.statsDelta.Rows + 1, l.statsDelta.Bytes + int64(len(key)+len(row))}
	}
	l.batch.undoRecords++
	if err := l.blocks.add(key, old); err != nil {
		return nil, err
	}
	return old, l.rows.put(l.last, row)
}

// SetIndex writes an index entry. Entries may come in any order, but each at most once. The batch's reads do not see the entry. If the batch
// also deletes the entry with DeleteIndex, SetIndex wins.
func (l *Loader) SetIndex(index delta.RelationID, entry, key []byte) error {
	b := l.batch
	l.buf = append(append(l.buf[:0], opSet), key...)
	return b.entries.Add(b.fullKey(spaceIndex, index, entry), l.buf)
}

// read returns the stored row of a Pebble key, or nil if there is none.
func (l *Loader) read(pebbleKey []byte) ([]byte, error) {
	it := l.stored
	if !advance(it, pebbleKey) {
		return nil, it.Error()
	}
	v, err := it.ValueAndErr()
	if v == nil {
		v = []byte{}
	}
	return v, err
}

// minPartBytes is the minimum size of each of a sortedQueue's buffers (parts). A buffer takes a quarter of Options.Batch if that is more.
const minPartBytes = 512 << 10

// sortedQueue writes ascending keys to sstables. It fills one buffer (a part) in memory, while the other buffers are written in the
// background, each into a file of its own.
type sortedQueue struct {
	parts   [3]queuePart
	current int // the part that is being filled
	size    int
	paths   []string // the paths of the written files, set by close
}

type queuePart struct {
	files *sstableWriter
	// pairs has, for each key: the key's length, the value's length plus one (0 for a deletion), the key and the value.
	pairs   []byte
	writing sync.WaitGroup
	err     error // the error of writing the part, which may be read only after writing.Wait
}

func (b *Batch) newSortedQueue(name string) *sortedQueue {
	q := &sortedQueue{size: max(int(b.store.opts.Batch/4), minPartBytes)}
	for i := range q.parts {
		q.parts[i].files = b.newSSTableWriter(fmt.Sprint(name, "-", i))
	}
	return q
}

func (q *sortedQueue) put(key, value []byte) error {
	p, length := &q.parts[q.current], 0
	if p.err != nil {
		return p.err
	}
	if value != nil {
		length = len(value) + 1
	}
	if len(p.pairs) >= minPartBytes/4 && cap(p.pairs) < q.size {
		p.pairs = slices.Grow(p.pairs, q.size) // The part is likely to fill up, so it grows to its full size at once.
	}
	p.pairs = binary.AppendUvarint(binary.AppendUvarint(p.pairs, uint64(len(key))), uint64(length))
	p.pairs = append(append(p.pairs, key...), value...)
	if len(p.pairs) >= q.size {
		p.writing.Go(p.write)
		q.current = (q.current + 1) % len(q.parts)
		q.parts[q.current].writing.Wait()
	}
	return nil
}

func (p *queuePart) write() {
	for rest := p.pairs; len(rest) > 0 && p.err == nil; {
		keyLength, n := binary.Uvarint(rest)
		length, m := binary.Uvarint(rest[n:])
		rest = rest[n+m:]
		// length is the value's length plus one, or 0 for a deletion, which has no value.
		end := keyLength + max(length, 1) - 1
		p.err = p.files.put(rest[:keyLength], rest[keyLength:end], length > 0)
		rest = rest[end:]
	}
	p.pairs = p.pairs[:0]
	p.err = errors.Join(p.err, p.files.close())
}

func (q *sortedQueue) close() (err error) {
	q.parts[q.current].write()
	for i := range q.parts {
		p := &q.parts[i]
		p.writing.Wait()
		q.paths = append(q.paths, p.files.paths...)
		err = errors.Join(err, p.err)
	}
	return err
}
