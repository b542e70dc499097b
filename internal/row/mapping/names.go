package mapping

import (
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// rank says how well a field's name fits a column. Of several fields, the one with the highest rank fills it.
type rank uint8

const (
	rankNone   rank = iota
	rankAlias       // The field has the column's name in another version of its schema.
	rankFolded      // The field's name matches in lower case.
	rankFormer      // The column had the field's name before a rename.
	rankExact
)

// mark identifies a field whose name has a meaning in an envelope, that is, in Kafka Connect's or Debezium's wrapper around a row.
type mark uint8

const (
	markNone mark = iota
	markSchema
	markPayload
	markData
	markBefore
	markAfter
	markOp
	markSource
	markDeleted
	markUpdate   // MongoDB's description of an update
	markMetadata // any other field of Debezium's envelope
	marks
)

// isOfChangeEvent reports whether the mark is a field of Debezium's change event.
func (k mark) isOfChangeEvent() bool { return k >= markBefore && k != markDeleted }

var markNames = map[string]mark{"schema": markSchema, "payload": markPayload, "data": markData, "before": markBefore, "after": markAfter,
	"op": markOp, "source": markSource, "__deleted": markDeleted, "ts_ms": markMetadata, "ts_us": markMetadata, "ts_ns": markMetadata,
	"transaction": markMetadata, "updateDescription": markUpdate, "patch": markMetadata, "filter": markMetadata}

// binding is what a field's name means to a relation.
type binding struct {
	column int32 // counts when rank is not rankNone
	rank   rank
	mark   mark
}

func (m *Mapper) indexNames() {
	m.names = make(map[string]binding, len(m.columns)+len(markNames))
	for i, c := range m.schema.Columns {
		for _, name := range c.Former {
			m.names[name] = binding{column: int32(i), rank: rankFormer}
		}
	}
	for i, c := range m.schema.Columns {
		m.names[c.Name] = binding{column: int32(i), rank: rankExact}
	}
	maps.DeleteFunc(m.names, func(_ string, b binding) bool { return slices.Contains(m.unnamed, int(b.column)) })
	for name, mark := range markNames {
		b := m.names[name]
		b.mark = mark
		m.names[name] = b
	}
}

// lookup finds a column by its name or a former one, and then as PostgreSQL folds a name without quotes: userId is userid.
func (m *Mapper) lookup(name string) binding {
	if m.names == nil {
		m.indexNames()
	}
	b := m.names[name]
	if b.rank != rankNone {
		return b
	}
	if low := unicode15.Lower(name); low != name {
		if folded := m.names[low]; folded.rank != rankNone {
			b.column, b.rank = folded.column, rankFolded
		}
	}
	return b
}

func (m *Mapper) bind(f *field, name string) binding {
	if f == nil {
		return m.lookup(name)
	}
	if !f.bound {
		f.binding, f.bound = m.lookup(name), true
		if noted := m.lookup(f.column); f.column != "" && noted.rank >= rankFormer {
			f.binding.column, f.binding.rank = noted.column, noted.rank
		} else if f.isNameTaken {
			f.binding.rank = rankNone
		}
		for _, alias := range f.aliases {
			if b := m.lookup(alias); f.binding.rank == rankNone && b.rank != rankNone {
				f.binding.column, f.binding.rank = b.column, rankAlias
			}
		}
	}
	return f.binding
}

// matched are the fields of one record, by the columns that they fill and by their marks.
type matched struct {
	columns []datum
	ranks   []rank
	marked  [marks]datum
	has     uint16 // a bit for each mark
	// fields counts the record's fields, and filled the columns that have one. own counts the fields that fill a column and are no part of
	// Debezium's change event.
	fields, filled, own int
	// hasUnknown is set if a field that is not null fills no column.
	hasUnknown bool
	// omitted is the first field that needs a column and has none: see Record.Omitted.
	omitted string
	// shape is nil unless the record has a schema.
	shape *shape
}

// get returns the field with a mark; kindAbsent when there is none.
func (s *matched) get(k mark) *datum {
	if s.has&(1<<k) == 0 {
		s.marked[k] = datum{}
	}
	return &s.marked[k]
}

// match assigns the fields of a record to their columns and marks in s. Of two fields of equal rank the last wins, but of folded names the
// first.
func (m *Mapper) match(d *datum, s *matched) error {
	if s.columns == nil {
		s.columns, s.ranks = make([]datum, len(m.columns)), make([]rank, len(m.columns))
	}
	clear(s.ranks)
	s.shape = d.shape
	s.has, s.fields, s.filled, s.own, s.hasUnknown, s.omitted = 0, 0, 0, 0, false, ""
	return m.members(d, func(f *field, name string, v datum) error {
		b := m.bind(f, name)
		s.fields++
		if b.mark != markNone {
			s.marked[b.mark] = v
			s.has |= 1 << b.mark
		}
		if b.rank == rankNone {
			m.unmatched = m.unmatched || f != nil
			s.hasUnknown = s.hasUnknown || !v.isNull() && b.mark != markDeleted
			// Outside a row image, a field with a mark belongs to an envelope.
			if s.omitted == "" && (s == &m.inner || b.mark == markNone) && m.needsColumn(name) {
				s.omitted = strings.Clone(name)
			}
			return nil
		}
		if !b.mark.isOfChangeEvent() {
			s.own++
		}
		had := s.ranks[b.column]
		if had == rankNone {
			s.filled++
		}
		if m.Strict {
			losesOne := had != rankNone && !v.isSame(&s.columns[b.column])
			s.hasUnknown = s.hasUnknown || losesOne || !v.isNull() && m.isUnwanted(int(b.column))
		}
		if b.rank > had || b.rank == had && had != rankFolded {
			s.columns[b.column], s.ranks[b.column] = v, b.rank
		}
		return nil
	})
}

// needsColumn reports whether a field of Debezium's row is a column of its source. The fields that it adds itself begin with "__".
func (m *Mapper) needsColumn(field string) bool {
	return m.replica && !strings.HasPrefix(field, "__") && !slices.Contains(m.ignored, field) && !slices.Contains(m.ignored, "*")
}

// hasColumn reports whether a field of this name fills a column.
func (m *Mapper) hasColumn(name string) bool { return m.lookup(name).rank != rankNone }

// renames collects the names that one field has had, for each record type of a schema's versions.
type renames map[[2]string][]string

// add notes that a record's field has had two names.
func (r renames) add(record, a, b string) {
	if a != b {
		r[[2]string{record, a}] = append(r[[2]string{record, a}], b)
		r[[2]string{record, b}] = append(r[[2]string{record, b}], a)
	}
}

// apply sets the aliases of a record's fields, following chains of renames with the nearest name first. A name belongs to one field only.
func (r renames) apply(record string, s *shape) {
	if len(r) == 0 {
		return
	}
	taken := make(map[string]bool, len(s.fields))
	for i := range s.fields {
		taken[s.fields[i].name] = true
	}
	for i := range s.fields {
		names := []string{s.fields[i].name}
		for n := 0; n < len(names); n++ {
			for _, other := range r[[2]string{record, names[n]}] {
				if !taken[other] {
					taken[other], names = true, append(names, other)
				}
			}
		}
		s.fields[i].aliases = names[1:]
	}
}
