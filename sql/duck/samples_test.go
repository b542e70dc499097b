package duck

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// moreSamples precede those of a type's descriptor. The first three of each type are ordinary values.
var moreSamples = map[string]string{
	"int2":    "7|2|-7|1|100|182",
	"int4":    "7|2|-7|1|3|46341|16777217|32768|999999",
	"int8":    "7|2|-7|1|3037000500|2147483648|9007199254740993|1152921573326323713",
	"oid":     "1|2|0",
	"float4":  "3.5|1|-2.5|-0|1e30|16777216|32767.6|2147483648|0.1",
	"float8":  "4|0.5|-2.5|-0|1e300|1e-300|1.5|2147483647.6|-32768.4|9.223372036854775807e18|1.7976931348623157e308|16777217",
	"text":    `abc|aXbXc|ABC|a|a_c|100%|a\b|  x  |ab` + "\n" + `cd|héllo|é😀|a longer string than twelve bytes|a ` + "|a\t",
	"varchar": "abc|a|a ", "name": "abc|a|Pg", "bpchar": "abc|a|a  |a\t|100%",
	"bytea": `\x616263|\x61|\x5c|\x80`,
	"uuid":  "80000000-0000-0000-0000-000000000000",
	"date":  "2024-12-30|2001-01-31|2024-03-31|1970-01-01|0001-01-01|9999-12-31|0044-03-15 BC|300000-12-31|1582-10-10",
	"time":  "01:30:00.5|23:59:59.999999",
	"timestamp": "2024-12-30 23:00|2001-01-31 00:00:01|2024-03-31 02:30|2000-02-29 12:34:56.789|2024-03-31|0001-01-01|9999-12-30 01:02:03.456789|" +
		"2024-10-27 02:30|0044-03-15 BC",
	"timestamptz": "2024-12-30 23:00Z|2001-03-31 00:00:01Z|2024-03-30 23:00Z|2024-03-31 00:00Z|2024-10-27 00:30Z|1969-12-31 23:59:59.999999Z|" +
		"0001-01-01Z|9999-12-30 01:02:03.456789Z|294246-01-01Z",
	"interval": "1 day|90 min|-1 mon|24:00|30 days|23:00|1 day -1 hour|1 mon -1 day|3000000 hours|-2562047788 hours|100000 years -36000000 days|" +
		"2147483647 days|999 years",
}

// words are text constants with a meaning: units, zones, and patterns of LIKE and of regular expressions.
var words = strings.Split(`year|month|day|hour|minute|second|milliseconds|microseconds|quarter|week|decade|century|dow|isodow|doy|isoyear|epoch|`+
	`Asia/Kolkata|Europe/Berlin|UTC+3|a%|%b%|%c|100\%|%|_|_%|h_llo|h_l\lo|__\😀|%\|a\\b|a\_c|X|^a|b+|c$|b$|a.c|^.$|^...$|b.c|[abc]X|[^a]|^a_c$|^a%|^$|a*|\.|(ab)?c`, "|")

// kind is a type with its sample values, of which the fourth is NULL.
type kind struct {
	name   string // of its columns, which end in _a, _b and _c
	typ    row.Type
	values []row.Value
}

func newKind(t *testing.T, name string, typ row.Type, samples ...string) *kind {
	k := &kind{name: name, typ: typ}
	for _, s := range samples {
		v, err := row.ParseText(typ, s)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		k.values = append(k.values, v)
	}
	k.values = slices.Insert(k.values, min(3, len(k.values)), row.Null)
	return k
}

// sampleKinds are all types that DuckDB computes with, and some that it only passes on.
func sampleKinds(t *testing.T) (kinds []*kind) {
	for _, d := range row.Descriptors() {
		if typ := row.T(d.OID); typ.Has(row.Analytical) || slices.Contains([]row.OID{row.Numeric, row.JSONB, row.Inet}, d.OID) {
			samples := d.Samples
			if more, ok := moreSamples[d.Info.Name]; ok {
				samples = append(strings.Split(more, "|"), samples...)
			}
			kinds = append(kinds, newKind(t, d.Info.Name, typ, samples...))
		}
	}
	for _, form := range [][2]int{{2, 2}, {9, 2}, {18, 6}, {38, 18}, {38, 0}} {
		most := strings.Repeat("9", form[0]-form[1]) + "." + strings.Repeat("9", form[1])
		samples := []string{"0.5", "-0.05", "0.25", "0", most, "-" + most, fmt.Sprintf("1e-%d", form[1])}
		if form[0] > form[1] {
			samples = append([]string{"3", "-2.5", "7.25", "1", "32767.5", "9.995"}, samples...)
		}
		kinds = append(kinds, newKind(t, fmt.Sprintf("numeric_%d_%d", form[0], form[1]), row.NumericType(int32(form[0]), int32(form[1])), samples...))
	}
	mood := row.NewEnum(row.Enum{OID: row.EnumOID(1), Name: "mood", Labels: []row.Label{{Number: -5, Name: "sad"}, {Number: 0, Name: "ok"}, {Number: 1 << 40, Name: "it's fine"}}})
	return append(kinds, newKind(t, "mood", mood.Type(), "ok", "sad", "it's fine"),
		newKind(t, "char3", row.T(row.BPChar).WithTypMod(3+4), "ab", "a", "abc", "", "a\t", "é", " a"),
		newKind(t, "char5", row.T(row.BPChar).WithTypMod(5+4), "ab", "abcde", "abc", "", "a\t", "a"),
		newKind(t, "ints", row.T(row.Int4).Array(), "{1}", "{}", "{1,NULL}"))
}

// side is at least the number of values of any kind. Row i*side+j of the table has the ith value in column a and the jth in column b.
const side = 24

// storage is a place from which DuckDB reads rows.
type storage int

const (
	inMemory storage = iota
	inSegments
	inCache
	storages
)

func (s storage) String() string { return [...]string{"memory", "segments", "the cache"}[s] }

// samples is the table of that name, in every storage. A query sees some of its rows; the others are deleted.
type samples struct {
	kinds    []*kind
	relation *catalog.Relation
	rows     []row.Row
	sources  [storages]Source
}

func newSamples(t *testing.T, dir string) *samples {
	s := &samples{kinds: sampleKinds(t), relation: &catalog.Relation{ID: 1, Schema: "pg_catalog", Name: "samples", Kind: catalog.Table}}
	s.relation.Columns = []catalog.Column{{Name: "id", Type: row.T(row.Int4)}}
	for id := range side * side {
		s.rows = append(s.rows, row.Row{row.NewInt(int64(id))})
	}
	for _, k := range s.kinds {
		if len(k.values) > side {
			t.Fatalf("%s has more than %d values", k.name, side)
		}
		for _, suffix := range []string{"_a", "_b", "_c"} {
			s.relation.Columns = append(s.relation.Columns, catalog.Column{Name: k.name + suffix, Type: k.typ})
		}
		for id := range s.rows {
			i, j, n := id/side, id%side, len(k.values)
			s.rows[id] = append(s.rows[id], k.values[i%n], k.values[j%n], k.values[(i+j)%n])
		}
	}
	columns := s.relation.RowSchema().Columns
	s.sources[inMemory] = Source{Columns: columns, Inline: []Inline{{Records: []arrow.Record{recordOf(columns, s.rows)}, CacheKey: "samples"}}}
	s.sources[inSegments] = Source{Columns: columns, Segments: s.flush(t, dir+"/segments")}
	s.sources[inCache] = Source{ID: 1, Columns: columns, Segments: s.flush(t, dir+"/cached")}
	return s
}

// flush has the column store write the rows as several segments, so that their minimums and maximums differ.
func (s *samples) flush(t *testing.T, dir string) (segments []Segment) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := columnar.Open(columnar.Options{Dir: dir, SmallRows: 1})
	must(err)
	t.Cleanup(func() { must(store.Close()) })
	var at delta.Position
	for rows := range slices.Chunk(s.rows, 6*side) {
		at.Sequence++
		must(store.Apply(at, columnar.RelationChange{Relation: 1, Rows: recordOf(s.relation.RowSchema().Columns, rows)}))
		must(store.Flush())
	}
	snapshot, err := store.Snapshot()
	must(err)
	t.Cleanup(func() { must(snapshot.Close()) })
	relation, _ := snapshot.Relation(1)
	for _, g := range relation.Segments {
		segments = append(segments, Segment{Path: g.Path, Rows: g.Rows})
	}
	return segments
}

// source returns a snapshot in which only the rows with these ids are alive.
func (s *samples) source(in storage, ids []int) *Source {
	dead := func(from, rows int) Deleted {
		d := Deleted{Rows: roaring.New()}
		d.Rows.AddRange(0, uint64(rows))
		for _, id := range ids {
			if id >= from && id < from+rows {
				d.Rows.Remove(uint32(id - from))
			}
		}
		return d
	}
	source, from := s.sources[in], 0
	source.Inline, source.Segments = slices.Clone(source.Inline), slices.Clone(source.Segments)
	for i := range source.Inline {
		source.Inline[i].Deleted = dead(0, len(s.rows))
	}
	for i, g := range source.Segments {
		source.Segments[i].Deleted, from = dead(from, int(g.Rows)), from+int(g.Rows)
	}
	return &source
}

// where returns the ids of the rows for whose values' numbers keep holds.
func where(keep func(i, j int) bool) (ids []int) {
	for id := range side * side {
		if keep(id/side, id%side) {
			ids = append(ids, id)
		}
	}
	return ids
}

// constants returns the kind's values in SQL. NULL is a parameter, which the optimizer does not fold away.
func (s *samples) constants(k *kind) (list []string) {
	for _, v := range k.values {
		switch text := shown(k.typ, v); {
		case v.IsNull():
			list = append(list, s.null(k))
		case k.typ.Enum() != nil:
			list = append(list, quoted(text))
		default:
			list = append(list, quoted(text)+"::"+k.sqlType())
		}
	}
	return list
}

func (s *samples) null(k *kind) string { return fmt.Sprint("$", 1+slices.Index(s.kinds, k)) }

func (k *kind) sqlType() string {
	if k.typ == row.T(row.BPChar) {
		return "bpchar" // "character" has the length 1
	}
	return k.typ.String()
}

func quoted(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

func shown(t row.Type, v row.Value) string {
	if v.IsNull() {
		return "NULL"
	}
	return string(row.AppendText(nil, t, v))
}
