package txn

import (
	"io"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// readChunk is how many changes are read from disk at once.
const readChunk = 1024

// Since calls fn with all changes after the first n, in their order and some at a time: of a row that changed again, the last one counts
// (Own). Those that fn makes come too.
func (tx *Tx) Since(n int, fn func([]Change) error) error {
	w := walk{tx: tx, n: n}
	for w.n < tx.Count() {
		cs, err := w.next()
		if err != nil {
			return err
		}
		if err := fn(cs); err != nil {
			return err
		}
	}
	return nil
}

// Between is Since for the changes with the numbers in [from, to).
func (tx *Tx) Between(from, to int, fn func([]Change) error) error {
	w := walk{tx: tx, n: from}
	for w.n < to {
		cs, err := w.next()
		if err != nil {
			return err
		}
		if err := fn(cs[:len(cs)-max(0, w.n-to)]); err != nil {
			return err
		}
	}
	return nil
}

// Last gives the last version of the row of a change that Since gave; nil: it is deleted.
func (tx *Tx) Last(c *Change) row.Row {
	if _, again := tx.recent.latest.get(Resource{c.Relation.ID, string(c.Key)}); !again && c.Relation.Keyed() && tx.disk != nil && !tx.disk.wrote[c.Relation.ID] {
		return c.New
	}
	r, _ := tx.Own(c.Relation.ID, c.Key)
	return r
}

// walk goes over a transaction's changes; n is how many come before the next one.
type walk struct {
	tx   *Tx
	n    int
	disk *scanner
}

func (w *walk) next() ([]Change, error) {
	d, older := w.tx.disk, 0
	if d != nil {
		older = d.count
	}
	if w.n >= older {
		cs := w.tx.changes[w.n-older:]
		w.n += len(cs)
		return cs, nil
	}
	if w.disk == nil {
		w.disk = d.scan(w.n)
	}
	out := make([]Change, 0, readChunk)
	for len(out) < readChunk {
		r, err := w.disk.next()
		if err == io.EOF { // more may have come to the file since
			w.disk = nil
			break
		}
		if err != nil {
			return nil, err
		}
		if r.flags&isClaim == 0 && r.place.ordinal >= w.n {
			w.n = r.place.ordinal + 1
			if !d.dropped[r.change.Relation.ID] {
				out = append(out, r.change)
			}
		}
	}
	return out, nil
}

// Relations are the definitions that changes were made by; one may come several times.
func (tx *Tx) Relations() iter.Seq[*catalog.Relation] {
	return func(yield func(*catalog.Relation) bool) {
		if tx.columns != nil && !yield(tx.columns.rel) {
			return
		}
		if tx.disk != nil {
			for _, r := range tx.disk.relations {
				if !tx.disk.dropped[r.ID] && !yield(r) {
					return
				}
			}
		}
		for i := range tx.changes {
			if r := tx.changes[i].Relation; (i == 0 || r != tx.changes[i-1].Relation) && !yield(r) {
				return
			}
		}
	}
}

// Changed reports whether rows of a relation have changed.
func (tx *Tx) Changed(rel delta.RelationID) bool {
	return tx.Truncated(rel) || tx.recent.changed(rel, len(tx.changes)) || tx.disk != nil && tx.disk.changed[rel] && !tx.disk.dropped[rel]
}

// Each calls fn with this transaction's last change of every row of a keyed relation that it changed, and every row that it appended to
// one without a key.
func (tx *Tx) Each(rel delta.RelationID, fn func(Change) error) error {
	f := tx.Freeze()
	defer f.Close()
	for r := f.Read(rel); ; {
		cs, err := r.Next()
		if err != nil || len(cs) == 0 {
			return err
		}
		for _, c := range cs {
			if err := fn(c); err != nil {
				return err
			}
		}
	}
}

// Frozen are a transaction's changes as they are when a statement begins: what it reads does not move with what is written while its
// rows are fetched. The zero Frozen has none.
type Frozen struct {
	tx        *Tx
	older     int // how many were on disk
	changes   []Change
	recent    *recent // of changes, and maybe of later ones
	truncated truncations
}

// Freeze gives the changes so far, to be closed when they are no longer read.
func (tx *Tx) Freeze() Frozen {
	tx.frozen = append(tx.frozen, len(tx.changes))
	f := Frozen{tx: tx, changes: tx.changes, recent: tx.recent, truncated: tx.truncated}
	if tx.disk != nil {
		f.older = tx.disk.count
	}
	return f
}

// Close lets go of them.
func (f *Frozen) Close() {
	if f.tx != nil {
		if i := slices.Index(f.tx.frozen, len(f.changes)); i >= 0 {
			f.tx.frozen = slices.Delete(f.tx.frozen, i, i+1)
		}
		*f = Frozen{}
	}
}

// Count is how many changes there are.
func (f *Frozen) Count() int { return f.older + len(f.changes) }

// Dirty reports whether there are changes.
func (f *Frozen) Dirty() bool { return f.Count() > 0 }

// Changed reports whether there are changes of a relation.
func (f *Frozen) Changed(rel delta.RelationID) bool {
	return f.Large(rel) || f.tx != nil && f.recent.changed(rel, len(f.changes))
}

// Large reports whether there are changes of a relation on disk: more than should be gathered.
func (f *Frozen) Large(rel delta.RelationID) bool {
	return f.older > 0 && f.tx.disk.changed[rel]
}

// Own is Tx.Own.
func (f *Frozen) Own(rel delta.RelationID, key []byte) (r row.Row, changed bool) {
	if f.tx == nil {
		return nil, false
	}
	if i, ok := f.recent.last(rel, key, len(f.changes)); ok {
		return f.changes[i].New, true
	}
	if !f.Large(rel) {
		return nil, false
	}
	last, ok := f.tx.onDisk(Resource{rel, string(key)}, f.older)
	return last.change.New, ok
}

// Reader gives the changes that Tx.Each visits, some at a time.
type Reader struct {
	f    *Frozen
	rel  delta.RelationID
	disk *scanner
	done bool
}

// Read begins to read the last changes of a relation's rows.
func (f *Frozen) Read(rel delta.RelationID) *Reader {
	r := &Reader{f: f, rel: rel}
	if f.Large(rel) {
		r.disk = f.tx.disk.scan(0)
	}
	return r
}

// Next gives none at the end.
func (r *Reader) Next() ([]Change, error) {
	for r.disk != nil {
		out, err := r.fromDisk()
		if len(out) > 0 || err != nil {
			return out, err
		}
	}
	if r.done {
		return nil, nil
	}
	r.done = true
	var out []Change
	for i, c := range r.f.changes {
		if c.Relation.ID != r.rel {
			continue
		}
		if c.Relation.Keyed() {
			if last, _ := r.f.recent.last(r.rel, c.Key, len(r.f.changes)); last != i {
				continue
			}
		}
		out = append(out, c)
	}
	return out, nil
}

func (r *Reader) fromDisk() ([]Change, error) {
	d, out := r.f.tx.disk, make([]Change, 0, readChunk)
	for len(out) < readChunk {
		next, err := r.disk.next()
		if err == io.EOF || err == nil && next.place.ordinal >= r.f.older {
			r.disk = nil
			break
		}
		if err != nil {
			return nil, err
		}
		if next.flags&isClaim != 0 || next.change.Relation.ID != r.rel {
			continue
		}
		if next.change.Relation.Keyed() {
			if _, again := r.f.recent.last(r.rel, next.key, len(r.f.changes)); again {
				continue
			}
			if d.wrote[next.resource.ID] {
				last, _, err := d.last(next.resource, r.f.older)
				if err != nil {
					return nil, err
				}
				if last.place != next.place {
					continue
				}
			}
		}
		out = append(out, next.change)
	}
	return out, nil
}
