package postgres

import (
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

type lsn = pglogrepl.LSN

// field is one value of a tuple in text form. kind is one of pglogrepl's TupleDataType constants.
type field struct {
	kind byte
	text string
}

const (
	fieldNull      = pglogrepl.TupleDataTypeNull
	fieldUnchanged = pglogrepl.TupleDataTypeToast
	fieldText      = pglogrepl.TupleDataTypeText
)

// message is a decoded message of pgoutput. Its kind decides which fields are set, and its texts share the memory of the encoded message.
// pglogrepl's own decoder is not used, because it allocates twice for each value and checks no lengths.
type message struct {
	kind pglogrepl.MessageType
	// xid is the transaction, subxid the subtransaction that is rolled back.
	xid, subxid uint32
	// commit and end are where the commit record begins and ends.
	commit, end lsn
	at          time.Time
	relation    uint32
	columns     []column
	// old is empty when an update has left the replica identity unchanged.
	old, new  []field
	truncated []uint32
}

// postgresEpoch is 2000-01-01 in Unix microseconds.
const postgresEpoch = 946684800_000000

// decode reads data into m and reuses m's tuples. A change of a streamed transaction must come without its xid.
func (m *message) decode(data string) error {
	r := cursor{rest: data}
	*m = message{kind: pglogrepl.MessageType(r.uint(1)), old: m.old[:0], new: m.new[:0]}
	switch m.kind {
	case pglogrepl.MessageTypeBegin:
		m.commit, m.at, m.xid = lsn(r.uint(8)), r.time(), r.uint32()
	case pglogrepl.MessageTypeStreamCommit:
		m.xid = r.uint32()
		fallthrough
	case pglogrepl.MessageTypeCommit:
		r.take(1) // flags
		m.commit, m.end, m.at = lsn(r.uint(8)), lsn(r.uint(8)), r.time()
	case pglogrepl.MessageTypeStreamStart:
		m.xid = r.uint32()
	case pglogrepl.MessageTypeStreamAbort:
		m.xid, m.subxid = r.uint32(), r.uint32()
	case pglogrepl.MessageTypeRelation:
		m.relation = r.uint32()
		_, _, _ = r.name(), r.name(), r.take(1) // schema, table, kind of replica identity
		for n := r.uint(2); n > 0 && !r.bad; n-- {
			m.columns = append(m.columns, column{identity: r.uint(1)&1 != 0, Name: r.name(), Type: r.uint32(), Mod: int32(r.uint32())})
		}
	case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete:
		m.relation = r.uint32()
		if m.kind != pglogrepl.MessageTypeInsert && !strings.HasPrefix(r.rest, "N") {
			m.old = r.tuple(m.old, "KO")
		}
		if m.kind != pglogrepl.MessageTypeDelete {
			m.new = r.tuple(m.new, "N")
		}
	case pglogrepl.MessageTypeTruncate:
		n := r.uint32()
		for r.take(1); n > 0 && !r.bad; n-- {
			m.truncated = append(m.truncated, r.uint32())
		}
	case pglogrepl.MessageTypeType, pglogrepl.MessageTypeOrigin, pglogrepl.MessageTypeStreamStop:
	default:
		r.bad = true
	}
	if r.bad {
		return malformed(m.kind)
	}
	return nil
}

func malformed(kind pglogrepl.MessageType) error {
	return errs.SQL(codes.ProtocolViolation, "the source sent a malformed or unexpected replication message of kind %q", rune(kind))
}

// cursor reads a message from its front. A read beyond the end sets bad and gives zero.
type cursor struct {
	rest string
	bad  bool
}

func (r *cursor) take(n int) (s string) {
	if n < 0 || n > len(r.rest) {
		r.bad = true
		return ""
	}
	s, r.rest = r.rest[:n], r.rest[n:]
	return s
}

func (r *cursor) uint(size int) (n uint64) {
	for _, b := range []byte(r.take(size)) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *cursor) uint32() uint32 { return uint32(r.uint(4)) }

func (r *cursor) time() time.Time { return time.UnixMicro(int64(r.uint(8)) + postgresEpoch) }

func (r *cursor) name() string {
	s := r.take(strings.IndexByte(r.rest, 0))
	r.take(1)
	return s
}

// tuple reads a tuple that begins with one of tags.
func (r *cursor) tuple(into []field, tags string) []field {
	if !strings.Contains(tags, r.take(1)) {
		r.bad = true
	}
	for n := r.uint(2); n > 0 && !r.bad; n-- {
		f := field{kind: byte(r.uint(1))}
		if f.kind == fieldText {
			f.text = r.take(int(r.uint32()))
		} else if f.kind != fieldNull && f.kind != fieldUnchanged {
			r.bad = true
		}
		into = append(into, f)
	}
	return into
}

// fieldsOf appends the values of a query's row. They share one allocation.
func fieldsOf(into []field, values [][]byte) []field {
	var all strings.Builder
	size := 0
	for _, v := range values {
		size += len(v)
	}
	all.Grow(size)
	for _, v := range values {
		f := field{kind: fieldNull}
		if v != nil {
			all.Write(v)
			f = field{fieldText, all.String()[all.Len()-len(v):]}
		}
		into = append(into, f)
	}
	return into
}
