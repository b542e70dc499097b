package txn

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// blockBytes is about how much of the file is read to find one loaded row.
	blockBytes = 8 << 10
	// sortedRowBytes bounds a row that is sorted along with its key. A longer one repays a read of its own from the file.
	sortedRowBytes = 4 << 10
)

// block is a stretch of a spilled transaction's file that has new rows of one table, with rising keys.
type block struct {
	first, last string
	at          place
	end         int64
	keys        spill.KeyFilter
}

// loaded indexes the rows and claims that Load wrote. Each counts as locked, and as the last one of its key unless the ordered map has an
// entry for it. Other transactions read it when they ask for a lock.
//
// Rows whose keys rise are sorted as they stand in the file, so a table's blocks find them. All other rows, and the claims, go through the
// sorter. Its values are entries; that of a row has the encoded row in place of a key. A rollback leaves the sorter alone, since it gives the
// ordered map an entry for each key.
type loaded struct {
	sorter *spill.Sorter
	mu     struct {
		sync.Mutex
		blocks map[delta.RelationID][]block
	}
}

func (l *loaded) of(rel delta.RelationID) []block {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.blocks[rel]
}

func (l *loaded) add(rel delta.RelationID, blocks []block) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.blocks == nil {
		l.mu.blocks = map[delta.RelationID][]block{}
	}
	l.mu.blocks[rel] = append(l.mu.blocks[rel], blocks...)
}

// truncate forgets the blocks from an offset on. The caller holds the sequencer's mutex, so no other transaction is reading them.
func (l *loaded) truncate(offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rel, blocks := range l.mu.blocks {
		l.mu.blocks[rel] = blocks[:sort.Search(len(blocks), func(i int) bool { return blocks[i].at.offset >= offset })]
	}
}

// findLoaded is find among what Load wrote.
func (d *spilled) findLoaded(full []byte) (e entry, found bool, err error) {
	v, found, err := d.loaded.sorter.Get(full)
	if err != nil {
		return entry{last: nowhere}, false, err
	}
	if found {
		if e = decodeEntry(v); e.modes == newRowLock {
			e.key = nil
		}
		return e, true, nil
	}
	blocks, key := d.loaded.of(delta.RelationID(binary.BigEndian.Uint32(full))), full[4:]
	i := sort.Search(len(blocks), func(i int) bool { return blocks[i].last >= string(key) })
	if i == len(blocks) || string(key) < blocks[i].first || !blocks[i].keys.MayHave(key) {
		return entry{last: nowhere}, false, nil
	}
	s := d.scanner(blocks[i].at, blocks[i].end)
	for {
		r, err := s.nextStored()
		if err != nil || bytes.Compare(r.key, key) > 0 {
			return entry{last: nowhere}, false, err
		}
		if bytes.Equal(r.key, key) {
			return entry{modes: newRowLock, last: r.place}, true, nil
		}
	}
}

// Load makes the transaction a large one and inserts rows straight into its file, without an entry in the lock table or in the ordered map for
// each. It claims their entries in the unique ones of indexes, and keeps nothing of rs. It takes all rows or none (ok is false): their keys and
// entries must be distinct, new to the transaction, and neither taken nor locked. The caller inserts refused rows one by one, which waits or
// fails as each row demands.
func (tx *Tx) Load(rel *catalog.Relation, indexes []catalog.Index, rs []row.Row) (ok bool, err error) {
	delete(tx.rewritten, rel.ID)
	if !tx.spills() || len(rs) == 0 || rel.Temporary() || rel.Events != nil || tx.erases {
		return false, nil
	}
	sets, distinct := newKeys(rel, indexes, rs)
	if used, err := tx.anyUsed(sets); !distinct || used || err != nil {
		return false, err
	}
	if tx.disk == nil || len(tx.changes)+len(tx.claimed) > 0 || slices.ContainsFunc(tx.taken.list, takenLock.isRow) {
		if err := tx.spill(); err != nil {
			return false, err
		}
		if used, err := tx.anyUsed(sets); used || err != nil { // a lock that went to disk would hide the loaded row
			return false, err
		}
	}
	d := tx.disk
	if err := d.loaded.sorter.MakeRoom(); err != nil {
		return false, err
	}
	start := d.end()
	blocks := d.appendLoad(rel, sets, rs)
	publish := func() {
		d.loaded.add(rel.ID, blocks)
		d.staged.addTo(d.loaded.sorter)
	}
	if err := d.flush(); err != nil || rel.Keyed() && !tx.lockAll(sets, publish) {
		d.truncate(start)
		return false, err
	}
	if err := tx.noteLoaded(sets); err != nil {
		return false, err
	}
	d.starts = append(d.starts, start)
	for _, set := range sets {
		d.highest[set.id] = max(d.highest[set.id], string(set.sorted[len(set.sorted)-1]))
	}
	if taken, err := tx.anyStored(sets); taken || err != nil {
		if undo := tx.rollbackDisk(start); undo != nil {
			return false, undo
		}
		return false, err
	}
	if len(blocks) > 0 && !tx.CommitTime.IsZero() {
		d.beginColumns(rel)
	}
	tx.encodeAhead()
	return true, nil
}

// appendLoad appends claims and new rows to the file. It gives the blocks of rows that need no sorting, and stages the rest.
func (d *spilled) appendLoad(rel *catalog.Relation, sets []keySet, rs []row.Row) []block {
	d.staged = staged{d.staged.data[:0], d.staged.ends[:0]}
	if !rel.Keyed() {
		for _, r := range rs {
			d.change(&Change{Relation: rel, New: r}, entry{last: nowhere})
		}
		return nil
	}
	keys := sets[0].keys
	for _, set := range sets[1:] {
		for i, claimed := range set.keys {
			if claimed != nil {
				d.staged.add(set.id, claimed, entry{newEntryLock, d.append(isClaim, 0, entry{last: nowhere}, set.id, claimed), keys[i]})
			}
		}
	}
	if sets[0].rising && d.highest[rel.ID] < string(keys[0]) {
		return d.appendBlocks(rel, keys, rs)
	}
	for i, r := range rs {
		e := entry{modes: newRowLock, last: d.change(&Change{Relation: rel, Key: keys[i], New: r}, entry{last: nowhere})}
		if len(d.encoded) <= sortedRowBytes {
			e.key = d.encoded
		}
		d.staged.add(rel.ID, keys[i], e)
	}
	return nil
}

// appendBlocks appends new rows with rising keys.
func (d *spilled) appendBlocks(rel *catalog.Relation, keys [][]byte, rs []row.Row) (blocks []block) {
	for i := 0; i < len(rs); {
		b, first := block{first: string(keys[i]), at: d.end()}, i
		for ; i < len(rs) && b.end-b.at.offset < blockBytes; i++ {
			d.change(&Change{Relation: rel, Key: keys[i], New: rs[i]}, entry{last: nowhere})
			b.end = d.file.Size()
		}
		b.last, b.keys = string(keys[i-1]), spill.NewKeyFilter(i-first)
		for _, key := range keys[first:i] {
			b.keys.Add(key)
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// staged are the keys and entries of one Load. They enter the sorter, and so count as locked, only once all are known to be free.
type staged struct {
	data []byte
	ends [][2]int // of each key and its entry
}

func (s *staged) add(id delta.RelationID, key []byte, e entry) {
	withKey := appendKey(s.data, id, key)
	s.data = e.append(withKey)
	s.ends = append(s.ends, [2]int{len(withKey), len(s.data)})
}

func (s *staged) addTo(sorter *spill.Sorter) {
	from := 0
	for _, end := range s.ends {
		sorter.Stage(s.data[from:end[0]], s.data[end[0]:end[1]])
		from = end[1]
	}
}

// blockScanner reads the rows of blocks in their order.
type blockScanner struct {
	scanner
	blocks []block
}

// nextRow is a spill.Cursor.
func (s *blockScanner) nextRow() (key, encoded []byte, err error) {
	if s.At == s.End {
		if len(s.blocks) == 0 {
			return nil, nil, io.EOF
		}
		s.scanner = s.d.scanner(s.blocks[0].at, s.blocks[0].at.offset)
		for ; len(s.blocks) > 0 && s.blocks[0].at.offset == s.End; s.blocks = s.blocks[1:] {
			s.End = s.blocks[0].end
		}
	}
	r, err := s.nextStored()
	return r.key, r.new, err
}
