package txn

import (
	"bytes"
	"io"
	"sort"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// blockBytes is about how much of the file is read to find one loaded row.
const blockBytes = 8 << 10

// block is a stretch of a spilled transaction's file that has new rows of one table, with rising keys.
type block struct {
	first, last string
	at          place
	end         int64
}

// loaded indexes the rows that Load wrote, by table. A table's blocks have rising keys. Each of their rows counts as locked, and as the
// last change of its key unless the ordered map has an entry for it. Other transactions read it when they ask for a lock.
type loaded struct {
	mu struct {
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

// loadedEntry is the entry of a row that Load wrote at a place.
func loadedEntry(at place) entry { return entry{modes: Mode(plan.ForNoKeyUpdate).set(), last: at} }

// getLoaded looks for a row among the loaded ones.
func (d *spilled) getLoaded(res Resource) (e entry, found bool, err error) {
	blocks := d.loaded.of(res.ID)
	i := sort.Search(len(blocks), func(i int) bool { return blocks[i].last >= res.Key })
	if i == len(blocks) || res.Key < blocks[i].first {
		return entry{last: nowhere}, false, nil
	}
	s := scanner{d: d, at: blocks[i].at, end: blocks[i].end}
	for {
		r, err := s.nextStored()
		if err != nil || string(r.key) > res.Key {
			return entry{last: nowhere}, false, err
		}
		if string(r.key) == res.Key {
			return loadedEntry(r.place), true, nil
		}
	}
}

// Growing reports whether the transaction has so many changes that Load is likely to repay its cost.
func (tx *Tx) Growing() bool { return tx.disk != nil || tx.size >= int64(tx.seq.o.Spill)/4 }

// Load makes the transaction a large one and inserts rows straight into its file, without an entry in memory or in the ordered map for each. It keeps
// nothing of rs. It takes all rows or none (ok is false): the keys must rise, lie above those that the transaction has used in the table,
// and be neither taken nor locked. The caller inserts refused rows one by one, which waits or fails as each row demands.
func (tx *Tx) Load(rel *catalog.Relation, rs []row.Row) (ok bool, err error) {
	if _, large := tx.seq.large(); !large || len(rs) == 0 || tx.temporary || rel.Temporary() {
		return false, nil
	}
	keys, rising := risingKeys(rel, rs)
	if !rising || tx.disk != nil && !tx.disk.above(rel, keys) {
		return false, nil
	}
	if tx.disk == nil || len(tx.changes)+len(tx.claimed) > 0 {
		if err := tx.spill(); err != nil || !tx.disk.above(rel, keys) {
			return false, err
		}
	}
	d := tx.disk
	start := place{d.count, d.size}
	blocks := d.appendRows(rel, keys, rs)
	if err := d.flush(); err != nil || rel.Keyed() && !tx.lockLoaded(rel.ID, keys, blocks) {
		d.count, d.size, d.out = start.ordinal, start.offset, nil
		return false, err
	}
	d.starts = append(d.starts, start)
	if !rel.Keyed() {
		return true, nil
	}
	d.highest[rel.ID] = string(keys[len(keys)-1])
	if taken, err := tx.seq.anyStored(rel.ID, keys); taken || err != nil {
		if undo := tx.rollbackDisk(start.ordinal); undo != nil {
			return false, undo
		}
		return false, err
	}
	return true, nil
}

// risingKeys gives the keys of rows if each is above the one before. Those of a stream are empty.
func risingKeys(rel *catalog.Relation, rs []row.Row) (keys [][]byte, rising bool) {
	keys = make([][]byte, len(rs))
	if !rel.Keyed() {
		return keys, true
	}
	buf := make([]byte, 0, 24*len(rs))
	for i, r := range rs {
		n := len(buf)
		buf = rows.Key(buf, rel, r)
		if keys[i] = buf[n:]; i > 0 && bytes.Compare(keys[i-1], keys[i]) >= 0 {
			return nil, false
		}
	}
	return keys, true
}

// above reports whether rising keys lie above all that the disk knows of their table.
func (d *spilled) above(rel *catalog.Relation, keys [][]byte) bool {
	return !rel.Keyed() || d.highest[rel.ID] < string(keys[0])
}

// appendRows appends new rows to the file and gives their blocks.
func (d *spilled) appendRows(rel *catalog.Relation, keys [][]byte, rs []row.Row) (blocks []block) {
	for i := 0; i < len(rs); {
		b := block{first: string(keys[i]), at: place{d.count, d.size + int64(len(d.out))}}
		for ; i < len(rs) && b.end-b.at.offset < blockBytes; i++ {
			d.change(&Change{Relation: rel, Key: keys[i], New: rs[i]}, entry{last: nowhere})
			b.end = d.size + int64(len(d.out))
		}
		b.last = string(keys[i-1])
		blocks = append(blocks, b)
	}
	return blocks
}

// lockLoaded locks the keys of blocks, unless one of them is locked or pending.
func (tx *Tx) lockLoaded(rel delta.RelationID, keys [][]byte, blocks []block) bool {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	if tx.doomed != nil || tx.broken != nil {
		return false
	}
	for _, key := range keys {
		if len(s.mu.locks.spilled) > 1 { // tx is one of them
			s.mu.locks.surface(Resource{rel, string(key)}, tx)
		}
		if s.mu.locks.locks[Resource{rel, string(key)}] != nil || s.mu.pending[Resource{rel, string(key)}] != nil {
			return false
		}
	}
	tx.disk.loaded.add(rel, blocks)
	return true
}

// anyStored reports whether the heap has a row at one of some rising keys.
func (s *Sequencer) anyStored(rel delta.RelationID, keys [][]byte) (found bool, err error) {
	it := s.o.Rows.Scan(rel, keys[0], row.After(bytes.Clone(keys[len(keys)-1])), false)
	among := it.Next()
	if err := it.Close(); err != nil || !among {
		return false, err
	}
	for i := 0; i < len(keys) && !found && err == nil; i++ {
		_, found, err = s.o.Rows.Get(rel, keys[i])
	}
	return found, err
}

// blockScanner reads the rows of blocks in their order.
type blockScanner struct {
	scanner
	blocks []block
}

// nextStored gives io.EOF at the end.
func (s *blockScanner) nextStored() (stored, error) {
	if s.at.offset == s.end {
		if len(s.blocks) == 0 {
			return stored{}, io.EOF
		}
		s.scanner = scanner{d: s.d, at: s.blocks[0].at, end: s.blocks[0].at.offset}
		for ; len(s.blocks) > 0 && s.blocks[0].at.offset == s.end; s.blocks = s.blocks[1:] {
			s.end = s.blocks[0].end
		}
	}
	return s.scanner.nextStored()
}
