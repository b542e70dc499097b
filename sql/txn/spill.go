package txn

import (
	"cmp"
	"encoding/binary"
	"io"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// spilled are the older changes, claims and locks of a transaction that is too large for memory. A file has the changes and claims in their
// order; beside it an ordered map has for each resource the place of its last one, and how it is locked. Places lead back to the one before
// of the same resource, which is how a statement reads what was there when it began, and how a savepoint is come back to.
type spilled struct {
	space      *spill.Space
	entries    *spill.Map
	file       *spill.File // has a block for each record
	record     []byte      // the one that was appended last
	count      int         // changes in the file
	starts     []place
	relations  []*catalog.Relation
	original   []*catalog.Relation // what relations were when changes were written
	dropped    map[delta.RelationID]bool
	wrote      map[delta.RelationID]bool       // relations with changes in the file: whether a row changed twice
	highest    map[delta.RelationID]string     // the highest key that has an entry or was loaded
	changed    map[delta.RelationID]bool       // the ids of relations
	orders     map[delta.RelationID]*diskOrder // by order.id
	prefixes   uint32                          // how many orders there have been
	loaded     loaded
	staged     staged
	taken      takenFile
	encoded    []byte      // the row that was appended last
	ahead      *ahead      // nil: no record is encoded before the commit
	noAhead    bool        // see dropAhead
	columns    *ColumnFile // nil: the source of the views reads the rows from the heap
	hadColumns bool
}

// place is where a change or claim stands: how many changes came before, and its offset in the file.
type place struct {
	ordinal int
	offset  int64
}

// entry is what is known of a resource.
type entry struct {
	modes modes // how it is locked
	last  place // offset -1: it has neither change nor claim
	key   []byte
}

var nowhere = place{offset: -1}

func newSpilled(space *spill.Space, sortMemory limit.Bytes) (*spilled, error) {
	entries, err := space.NewMap()
	if err != nil {
		return nil, err
	}
	return &spilled{space: space, entries: entries, file: space.NewFile("changes"), taken: takenFile{file: space.NewFile("locks")},
		wrote: map[delta.RelationID]bool{}, highest: map[delta.RelationID]string{}, changed: map[delta.RelationID]bool{}, orders: map[delta.RelationID]*diskOrder{},
		loaded: loaded{sorter: space.NewSorter(spill.SorterOptions{Memory: sortMemory, Searchable: true})}}, nil
}

func (d *spilled) close() {
	d.dropAhead()
	d.dropColumns()
	d.file.Close()
	d.taken.file.Close()
	d.loaded.sorter.Close()
	_ = d.entries.Close() // what stays is removed at the next start
}

// appendKey appends the key that a resource has in the ordered map and in the sorter.
func appendKey[K string | []byte](b []byte, id delta.RelationID, key K) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(id)), key...)
}

func (d *spilled) get(r Resource) (e entry, found bool, err error) {
	return d.find(appendKey(make([]byte, 0, 4+len(r.Key)), r.ID, r.Key))
}

// find is get by a key from appendKey.
func (d *spilled) find(full []byte) (e entry, found bool, err error) {
	v, found, err := d.entries.Get(full)
	switch {
	case err != nil:
		return entry{last: nowhere}, false, err
	case !found:
		return d.findLoaded(full)
	}
	return decodeEntry(v), true, nil
}

func (e entry) append(v []byte) []byte {
	v = binary.BigEndian.AppendUint16(v, uint16(e.modes))
	v = binary.AppendUvarint(v, uint64(e.last.ordinal))
	v = binary.AppendUvarint(v, uint64(e.last.offset+1))
	return append(v, e.key...)
}

func decodeEntry(v []byte) entry {
	ordinal, n := binary.Uvarint(v[2:])
	offset, m := binary.Uvarint(v[2+n:])
	return entry{modes(binary.BigEndian.Uint16(v)), place{int(ordinal), int64(offset) - 1}, v[2+n+m:]}
}

func (d *spilled) put(r Resource, e entry) error {
	var stack [128]byte
	d.highest[r.ID] = max(d.highest[r.ID], r.Key)
	return d.entries.Put(appendKey(stack[:0], r.ID, r.Key), e.append(make([]byte, 0, 32)))
}

// putAll puts entries in key order, in which the ordered map takes them fastest.
func (d *spilled) putAll(entries map[Resource]entry) error {
	byKey := func(a, b Resource) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Key, b.Key)) }
	for _, r := range slices.SortedFunc(maps.Keys(entries), byKey) {
		if err := d.put(r, entries[r]); err != nil {
			return err
		}
	}
	return nil
}

// rollback forgets the changes and claims from a place on; locks stay.
func (d *spilled) rollback(to place) error {
	if d.ahead != nil && to.offset < d.ahead.scanner.End {
		d.dropAhead()
	}
	s := d.scanner(to, d.file.Flushed())
	for {
		r, err := s.next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if r.before.last.offset >= to.offset || r.flags&isClaim == 0 && !r.change.Relation.Keyed() {
			continue
		}
		e, _, err := d.get(r.resource)
		if err != nil {
			return err
		}
		e.last, e.key = r.before.last, r.before.key
		if err := d.put(r.resource, e); err != nil {
			return err
		}
	}
	d.truncate(to)
	for _, o := range d.orders {
		if o.end.offset > to.offset {
			o.end = to
		}
	}
	for len(d.starts) > 0 && d.starts[len(d.starts)-1].offset > to.offset {
		d.starts = d.starts[:len(d.starts)-1]
	}
	return d.entries.Commit()
}

// define has changes read by the definitions that are left of a transaction's records.
func (d *spilled) define(records []*catalog.Record) {
	copy(d.relations, d.original)
	d.dropped = map[delta.RelationID]bool{}
	for _, r := range records {
		if r.Dropped {
			d.dropped[r.ID] = true
		}
		for i, rel := range d.relations {
			if rel.ID == r.ID && r.Relation != nil {
				d.relations[i] = r.Relation.AsTable()
			}
		}
	}
}

// large reports whether the log takes transactions of any size.
func (s *Sequencer) large() (log.BulkLog, bool) {
	l, ok := s.o.Log.(log.BulkLog)
	return l, ok && s.o.Space != nil
}

// spills reports whether the transaction's changes may go to disk.
func (tx *Tx) spills() bool {
	_, large := tx.seq.large()
	return large && !tx.temporary
}

// spill brings changes, claims and locks to disk.
func (tx *Tx) spill() error {
	if err := tx.openDisk(); err != nil {
		return err
	}
	return tx.fail(tx.moveToDisk())
}

func (tx *Tx) openDisk() (err error) {
	if tx.disk == nil {
		tx.disk, err = newSpilled(tx.seq.o.Space, tx.seq.o.Spill/2)
	}
	return err
}

// moveToDisk is spill once there is a file. After an error the file, the ordered map and the savepoints may disagree.
func (tx *Tx) moveToDisk() error {
	if err := tx.spillTaken(); err != nil {
		return err
	}
	d := tx.disk
	d.starts = append(d.starts, d.end())
	known := make(map[Resource]entry, tx.recent.latest.len())
	look := func(r Resource) (entry, error) {
		e, ok := known[r]
		if !ok {
			var err error
			if e, _, err = d.get(r); err != nil {
				return e, err
			}
		}
		return e, nil
	}
	claims, placed := tx.claimed, 0
	for i := 0; ; i++ {
		for {
			if placed = tx.placeSavepoints(placed, i, len(tx.claimed)-len(claims)); len(claims) == 0 || claims[0].at > d.count {
				break
			}
			c := claims[0]
			claims = claims[1:]
			e, err := look(c.entry)
			if err != nil {
				return err
			}
			at := d.append(isClaim, 0, e, c.entry.ID, []byte(c.entry.Key))
			known[c.entry] = entry{e.modes, at, c.now}
		}
		if i == len(tx.changes) {
			break
		}
		c := &tx.changes[i]
		if !c.Relation.Keyed() {
			d.change(c, entry{last: nowhere})
			continue
		}
		res := Resource{c.Relation.ID, string(c.Key)}
		e, err := look(res)
		if err != nil {
			return err
		}
		known[res] = entry{modes: e.modes, last: d.change(c, e)}
	}
	held := tx.locksInMemory()
	for _, l := range held {
		e, err := look(l.Resource)
		if err != nil {
			return err
		}
		e.modes |= l.modes
		known[l.Resource] = e
	}
	if err := d.putAll(known); err != nil {
		return err
	}
	if err := d.flush(); err != nil {
		return err
	}
	tx.dropFromMemory(held)
	tx.changes, tx.claimed, tx.claims, tx.size = nil, nil, nil, 0
	tx.indexChanges()
	return nil
}
