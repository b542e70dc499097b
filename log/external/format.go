package external

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/log"
)

// This file encodes the records of the topic __commits. Kafka orders records only within a partition, so __commits supplies the total
// order: it has one record for each append, with its Position and the ranges of offsets (refs) that belong to it. To "order" records is to
// give them a Position in this way, and an append "names" the offsets in its refs. Records are "own" if this log produced them, and
// "foreign" if another Kafka client did.

// formatVersion is the first byte of a value of __commits: see docs/internals/format/external.md.
// Only a record with a refRange has rangeVersion, so that earlier releases read every database without sharded topics.
const (
	formatVersion = 2
	rangeVersion  = 3
)

// These are lower bounds on the size of an element of each list. The decoder refuses a count for which the record is too short.
const (
	minRefBytes      = 22 // the kind, the topic's id and at least five varints
	minBindingBytes  = 33 // two ids and the length of the name
	minOpeningBytes  = 2
	minPropertyBytes = 2
)

// refKind says what the offsets of a ref hold. Its values are stored.
type refKind byte

const (
	// refOwnAhead is own records in version 1, where foreign records with lower offsets may get a later Position.
	refOwnAhead refKind = iota
	// refOwn is own records.
	refOwn
	// refForeign orders all foreign records in its offsets. Records of a transaction take effect only with its refCommit. With a count of
	// 0, the ref says that the partition begins at base.
	refForeign
	// refCommit and refAbort are the marker that ends a transaction of another producer.
	refCommit
	refAbort
	// refPiece is one batch (a piece) of a write of ours that is very large, or has foreign records between its batches. Each piece has a
	// Position of its own, and readers see it as part of an open transaction.
	refPiece
	// refPiecesEnd commits the pieces of a partition. It stands for a commit marker directly after the last piece.
	refPiecesEnd
	// refPiecesMarker is the offset at which the cluster has really put that marker, which is known only later.
	refPiecesMarker
	// refUnreadable is a batch of another producer whose records cannot be read.
	refUnreadable
	// refScanned means that nothing below its base is left to order.
	refScanned
	// refAdopted is where the partition ended when its topic was declared. Our own records below it count as another producer's.
	refAdopted
	// refRange is offsets of a sharded topic below its last stable offset, which the writer orders without reading them. All committed
	// foreign records in them take effect. An append with a refRange has no ref of another kind.
	refRange
)

// ref is a part of an append in one partition.
type ref struct {
	kind      refKind
	partition log.Partition
	base      int64     // first offset
	count     int64     // number of offsets
	records   int64     // how many records a refForeign had when it was ordered; 0: not known
	producer  int64     // the producer id of a piece or marker
	first     int64     // for a marker, the first offset of its transaction
	opens     []opening // transactions that begin in the range
	// epoch is 1 more than the leader epoch of the last offset up to the ref's end, or 0 if that is not known.
	epoch int64
}

// opening is where a transaction begins in a partition.
type opening struct{ producer, first int64 }

func (r *ref) end() int64 { return r.base + r.count }
func (r *ref) own() bool  { return r.kind == refOwn || r.kind == refOwnAhead || r.kind == refPiece }

// storedFields returns the fields that are stored as "records" and "first". No kind has a use for both, so the epoch takes the free place.
func (r *ref) storedFields() (records, first *int64) {
	switch r.kind {
	case refCommit, refAbort:
		return &r.epoch, &r.first
	case refForeign, refUnreadable, refScanned, refRange:
		return &r.records, &r.epoch
	}
	return &r.records, &r.first
}

// binding maps a topic of the log to a topic of the cluster.
type binding struct {
	ID      log.TopicID
	Cluster log.TopicID // zero where the cluster has no ids
	Name    string
	Made    bool // this database created the topic
}

// commit is one record of __commits: an append, or a note (sequence 0), which has no records.
type commit struct {
	version    byte // as it was read
	position   log.Position
	time       int64 // Unix nanoseconds
	txn        uint64
	refs       []ref
	bindings   []binding
	properties map[string][]byte // nil value: removed
	writer     uint64            // not 0 in a claim, the note by which a node announces that it is the writer
}

// ranges reports whether the append consists of refRanges.
func (c *commit) ranges() bool { return len(c.refs) > 0 && c.refs[0].kind == refRange }

func (c *commit) encode(p []byte) []byte {
	p = append(p, formatVersion)
	if c.ranges() {
		p[len(p)-1] = rangeVersion
	}
	p = binary.AppendUvarint(p, uint64(c.position.Epoch))
	p = binary.AppendUvarint(p, c.position.Sequence)
	p = binary.AppendVarint(p, c.time)
	p = binary.AppendUvarint(p, c.txn)
	p = binary.AppendUvarint(p, uint64(len(c.refs)))
	for i := range c.refs {
		p = c.refs[i].encode(p)
	}
	p = binary.AppendUvarint(p, uint64(len(c.bindings)))
	for _, b := range c.bindings {
		p = append(p, b.ID[:]...)
		p = append(p, b.Cluster[:]...)
		p = append(appendText(p, b.Name), 0)
		if b.Made {
			p[len(p)-1] = 1
		}
	}
	p = binary.AppendUvarint(p, uint64(len(c.properties)))
	for _, name := range slices.Sorted(maps.Keys(c.properties)) {
		v := c.properties[name]
		p = appendText(p, name)
		if v == nil {
			p = append(p, 0)
			continue
		}
		p = append(p, 1)
		p = appendText(p, string(v))
	}
	return binary.AppendUvarint(p, c.writer)
}

func (r *ref) encode(p []byte) []byte {
	p = append(p, byte(r.kind))
	p = append(p, r.partition.Topic[:]...)
	p = binary.AppendUvarint(p, uint64(r.partition.Index))
	p = binary.AppendUvarint(p, uint64(r.base))
	p = binary.AppendUvarint(p, uint64(r.count))
	records, first := r.storedFields()
	p = binary.AppendUvarint(p, uint64(*records))
	p = binary.AppendVarint(p, r.producer)
	p = binary.AppendUvarint(p, uint64(*first))
	p = binary.AppendUvarint(p, uint64(len(r.opens)))
	for _, o := range r.opens {
		p = binary.AppendVarint(p, o.producer)
		p = binary.AppendUvarint(p, uint64(o.first))
	}
	return p
}

func appendText(p []byte, s string) []byte {
	return append(binary.AppendUvarint(p, uint64(len(s))), s...)
}

// decoder reads the fields of a record of __commits.
type decoder struct{ varint.Decoder }

func newDecoder(p []byte) *decoder { return &decoder{varint.NewDecoder(p)} }

// offset reads an offset or a count. It clears the sign bit, so that damaged input gives no negative number.
func (d *decoder) offset() int64 { return int64(d.Uint() &^ (1 << 63)) }

func (d *decoder) id() (id log.TopicID) {
	copy(id[:], d.Take(len(id)))
	return id
}

func (d *decoder) ref(version byte) (r ref) {
	if k := d.Take(1); d.Err() == nil {
		r.kind = refKind(k[0])
	}
	r.partition.Topic = d.id()
	r.partition.Index = int32(d.Uint() & 0x7fffffff)
	r.base, r.count = d.offset(), d.offset()
	records, first := r.storedFields()
	if version > 1 {
		*records = d.offset()
	}
	r.producer, *first = d.Int(), d.offset()
	for range d.CountOf(minOpeningBytes) {
		r.opens = append(r.opens, opening{d.Int(), d.offset()})
	}
	isKnownKind := r.kind < refRange || r.kind == refRange && version >= rangeVersion
	if !isKnownKind || r.end() < r.base {
		d.Fail()
	}
	return r
}

func (d *decoder) binding(version byte) (b binding) {
	b.ID = d.id()
	b.Cluster = d.id()
	b.Name = string(d.Bytes())
	b.Made = version == 1 || d.Uint() == 1 // Version 1 has no flag, and binds only the topics that it created.
	return b
}

// decodeCommit reads a value of __commits. Errors: Unsupported (a newer release wrote it), Corrupt.
func decodeCommit(p []byte) (c commit, err error) {
	if len(p) == 0 || p[0] == 0 || p[0] >= ' ' { // A printable first byte is text from another program, not a version.
		return c, errs.New(errs.Corrupt, "a record of %s has no version", CommitsTopic)
	}
	if c.version = p[0]; c.version > rangeVersion {
		return commit{}, errs.New(errs.Unsupported, "a record of %s has version %d, this program reads up to %d", CommitsTopic, p[0], rangeVersion).
			WithHint("Start a newer miracledb.")
	}
	d := newDecoder(p[1:])
	c.position = log.Position{Epoch: uint32(d.Uint()), Sequence: d.Uint()}
	c.time, c.txn = d.Int(), d.Uint()
	for range d.CountOf(minRefBytes) {
		c.refs = append(c.refs, d.ref(c.version))
	}
	for range d.CountOf(minBindingBytes) {
		c.bindings = append(c.bindings, d.binding(c.version))
	}
	for range d.CountOf(minPropertyBytes) {
		name := string(d.Bytes())
		if c.properties == nil {
			c.properties = map[string][]byte{}
		}
		if set := d.Take(1); d.Err() == nil && set[0] == 1 {
			c.properties[name] = append([]byte{}, d.Bytes()...)
		} else {
			c.properties[name] = nil
		}
	}
	if c.version > 1 {
		c.writer = d.Uint()
	}
	if !d.Done() {
		return commit{}, errs.New(errs.Corrupt, "a record of %s is damaged", CommitsTopic)
	}
	return c, nil
}
