package heap

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Loader writes many changes of one relation, given in key order, straight into the sorted files in which its batch enters the store.
type Loader struct {
	batch      *Batch
	rel        delta.RelationID
	stored     *pebble.Iterator // at the first stored row that is not before the last key
	rows, undo sortedQueue
	blocks     undoWriter // writes to undo
	last, buf  []byte
	grown      Stats
}

// Load calls fill with a Loader for rel. The batch must not read or write rows of rel in any other way, before or afterwards.
func (b *Batch) Load(rel delta.RelationID, fill func(*Loader) error) error {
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
	l.rows.files, l.undo.files = b.sortedFiles(fmt.Sprint("rows-", rel)), b.sortedFiles(fmt.Sprint("undo-", rel))
	l.blocks = b.newUndoWriter(rel, nil, l.undo.put)
	err = errors.Join(fill(l), l.blocks.flush(), l.rows.close(), l.undo.close(), stored.Close())
	b.loaded = append(append(b.loaded, l.rows.files.paths...), l.undo.files.paths...)
	b.count(rel, l.grown.Rows, int(l.grown.Bytes))
	b.undone[rel] = struct{}{}
	return b.fail(err)
}

// Put writes a row, or deletes it (nil). Each key must be above the one before. old is the replaced row, valid until the next call; nil:
// there was none.
func (l *Loader) Put(key, row []byte) (old []byte, err error) {
	if l.last != nil && bytes.Compare(l.last[prefixSize:], key) >= 0 {
		return nil, errs.New(errs.Internal, "heap: key %x is loaded out of order", key)
	}
	l.last = appendKey(l.last[:0], spaceRow, l.rel, key)
	if old, err = l.read(l.last); err != nil || old == nil && row == nil {
		return nil, err
	}
	if old != nil {
		l.grown = Stats{l.grown.Rows - 1, l.grown.Bytes - int64(len(key)+len(old))}
	}
	if row != nil {
		l.grown = Stats{l.grown.Rows + 1, l.grown.Bytes + int64(len(key)+len(row))}
	}
	l.batch.undo++
	if err := l.blocks.add(key, old); err != nil {
		return nil, err
	}
	return old, l.rows.put(l.last, row)
}

// SetIndex writes an index entry, each at most once and in any order. The batch's reads do not see it, and it prevails over a DeleteIndex of
// the batch.
func (l *Loader) SetIndex(index delta.RelationID, entry, key []byte) error {
	b := l.batch
	l.buf = append(append(l.buf[:0], opSet), key...)
	return b.entries.Add(b.fullKey(spaceIndex, index, entry), l.buf)
}

// read gives the stored row of a full key; nil: there is none.
func (l *Loader) read(full []byte) ([]byte, error) {
	it := l.stored
	if !advance(it, full) {
		return nil, it.Error()
	}
	v, err := it.ValueAndErr()
	if v == nil {
		v = []byte{}
	}
	return v, err
}

// queueBytes is how much a sortedQueue gathers before it is written.
const queueBytes = 512 << 10

// sortedQueue writes sorted files in the background, while the next keys gather.
type sortedQueue struct {
	files   *sortedFiles
	buffers [2]pebble.Batch
	turn    int // the buffer that gathers
	writing sync.WaitGroup
	err     error // read after writing.Wait
}

func (q *sortedQueue) put(key, value []byte) (err error) {
	b := &q.buffers[q.turn]
	if value == nil {
		err = b.Delete(key, nil)
	} else {
		err = b.Set(key, value, nil)
	}
	if err != nil || b.Len() < queueBytes {
		return err
	}
	if q.writing.Wait(); q.err != nil {
		return q.err
	}
	q.turn ^= 1
	q.writing.Go(func() { q.err = q.write(b) })
	return nil
}

func (q *sortedQueue) write(b *pebble.Batch) error {
	defer b.Reset()
	for r := b.Reader(); ; {
		kind, key, value, ok, err := r.Next()
		if !ok {
			return err
		}
		if err := q.files.put(key, value, kind == pebble.InternalKeyKindSet); err != nil {
			return err
		}
	}
}

func (q *sortedQueue) close() error {
	if q.writing.Wait(); q.err == nil {
		q.err = q.write(&q.buffers[q.turn])
	}
	return errors.Join(q.err, q.files.close())
}
