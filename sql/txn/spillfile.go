package txn

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/rows"
)

// What a record of the file has: which rows, or that it is a claim.
const (
	hasOld = 1 << iota
	hasNew
	hasMoved
	isClaim
)

// stored is a change or claim as the file has it. before is that of the same resource before it.
type stored struct {
	flags                byte
	id                   delta.RelationID
	relation             int
	before               entry
	place                place
	key, old, new, moved []byte // nil: the change has no such row
}

// noted is a record with its rows decoded.
type noted struct {
	stored
	resource Resource // of a claim: the index's entry
	change   Change
}

// end is the place of the next record.
func (d *spilled) end() place { return place{d.count, d.file.Size()} }

// truncate forgets the records from a place on.
func (d *spilled) truncate(to place) {
	d.count = to.ordinal
	d.file.Truncate(to.offset)
}

// append writes a record of at most three rows and gives its place.
func (d *spilled) append(flags byte, relation int, before entry, id delta.RelationID, key []byte, parts ...row.Row) place {
	at := d.end()
	d.record = append(d.record[:0], flags)
	d.record = binary.AppendUvarint(d.record, uint64(relation))
	d.record = binary.AppendUvarint(d.record, uint64(before.last.ordinal))
	d.record = binary.AppendUvarint(d.record, uint64(before.last.offset+1))
	field := func(b []byte) {
		d.record = binary.AppendUvarint(d.record, uint64(len(b)))
		d.record = append(d.record, b...)
	}
	field(before.key)
	field(key)
	d.record = binary.BigEndian.AppendUint32(d.record, uint32(id))
	for _, r := range parts {
		if r != nil {
			d.encoded = row.EncodeRow(d.encoded[:0], r)
			field(d.encoded)
		}
	}
	d.file.Add(d.record)
	return at
}

// change writes one change of a resource whose last one is before.
func (d *spilled) change(c *Change, before entry) place {
	flags := byte(0)
	for bit, r := range []row.Row{c.Old, c.New, c.Moved} {
		if r != nil {
			flags |= 1 << bit
		}
	}
	if n := len(d.relations); n == 0 || d.relations[n-1] != c.Relation {
		d.relations, d.original = append(d.relations, c.Relation), append(d.original, c.Relation)
		d.changed[c.Relation.ID] = true
	}
	if before.last != nowhere {
		d.wrote[c.Relation.ID] = true
	}
	at := d.append(flags, len(d.relations)-1, before, c.Relation.ID, c.Key, c.Old, c.New, c.Moved)
	d.count++
	return at
}

// flush brings to disk what was appended.
func (d *spilled) flush() error {
	if err := d.file.Flush(); err != nil {
		return err
	}
	return d.entries.Commit()
}

var errSpilled = errs.New(errs.Corrupt, "the temporary file of a large transaction is damaged")

// parse reads a record's body. Its memory is the caller's.
func parse(p []byte, at place) (r stored, err error) {
	bad := false
	number := func() uint64 {
		v, n := binary.Uvarint(p)
		if bad = bad || n <= 0; bad {
			return 0
		}
		p = p[n:]
		return v
	}
	field := func() []byte {
		n := number()
		if bad = bad || n > uint64(len(p)); bad {
			return nil
		}
		f := p[:n:n]
		p = p[n:]
		return f
	}
	if len(p) == 0 {
		return r, errSpilled
	}
	r.flags, p, r.place = p[0], p[1:], at
	r.relation = int(number())
	r.before.last = place{int(number()), int64(number()) - 1}
	r.before.key = field()
	key := field()
	if bad || len(p) < 4 {
		return r, errSpilled
	}
	r.id, r.key, p = delta.RelationID(binary.BigEndian.Uint32(p)), key, p[4:]
	if r.flags&hasOld != 0 {
		r.old = field()
	}
	if r.flags&hasNew != 0 {
		r.new = field()
	}
	if r.flags&hasMoved != 0 {
		r.moved = field()
	}
	if bad {
		return r, errSpilled
	}
	return r, nil
}

// decode reads the rows of a record.
func (d *spilled) decode(s stored) (r noted, err error) {
	r = noted{stored: s, resource: Resource{s.id, string(s.key)}}
	if r.flags&isClaim != 0 {
		return r, nil
	}
	if r.relation >= len(d.relations) {
		return r, errSpilled
	}
	r.change = Change{Relation: d.relations[r.relation]}
	if r.change.Relation.Keyed() {
		r.change.Key = s.key
	}
	decode := func(encoded []byte) (out row.Row) {
		if encoded != nil && err == nil {
			out, err = rows.Decode(r.change.Relation, encoded)
		}
		return out
	}
	r.change.Old, r.change.New, r.change.Moved = decode(s.old), decode(s.new), decode(s.moved)
	return r, err
}

// recordBytes is how much is read for one record at first.
const recordBytes = 320

// storedAt reads one record.
func (d *spilled) storedAt(p place) (stored, error) {
	s := d.scanner(p, d.file.Flushed())
	s.Ahead = recordBytes
	return s.nextStored()
}

// at reads one record with its rows.
func (d *spilled) at(p place) (noted, error) {
	r, err := d.storedAt(p)
	if err != nil {
		return noted{}, err
	}
	return d.decode(r)
}

// last finds the last change of a row among the first n; ok is false when there is none.
func (d *spilled) last(res Resource, n int) (r noted, ok bool, err error) {
	e, _, err := d.get(res)
	for err == nil && e.last != nowhere {
		if r, err = d.at(e.last); err == nil && e.last.ordinal < n {
			return r, true, nil
		}
		e = r.before
	}
	return noted{}, false, err
}

// scanner reads the records of the file in their order.
type scanner struct {
	spill.Reader
	d       *spilled
	ordinal int
}

// scanner reads the records from a place up to an offset.
func (d *spilled) scanner(from place, end int64) scanner {
	return scanner{Reader: spill.Reader{File: d.file, At: from.offset, End: end}, d: d, ordinal: from.ordinal}
}

// place is that of the next record.
func (s *scanner) place() place { return place{s.ordinal, s.At} }

// scan begins at the change with an ordinal, or a little before.
func (d *spilled) scan(from int) *scanner {
	var start place
	for _, at := range d.starts {
		if at.ordinal <= from {
			start = at
		}
	}
	return new(d.scanner(start, d.file.Flushed()))
}

// next gives io.EOF at the end.
func (s *scanner) next() (noted, error) {
	r, err := s.nextStored()
	if err != nil {
		return noted{}, err
	}
	return s.d.decode(r)
}

// nextStored is next with the rows left encoded.
func (s *scanner) nextStored() (stored, error) {
	at := s.place()
	record, err := s.Next()
	if err != nil {
		return stored{}, err
	}
	r, err := parse(record, at)
	if r.flags&isClaim == 0 {
		s.ordinal++
	}
	return r, err
}
