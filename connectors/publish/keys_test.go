package publish

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// lookalikes are values that some format writes like another value of their type, like NULL, or like the key of a NULL.
var lookalikes = map[row.OID][]string{
	row.Text:     {"", "null", "NULL", `"null"`, `{"k":null}`, `"{\"k\":null}"`, "()", `""`},
	row.JSONB:    {"null", `"null"`, "[]", "[null]", "[[null]]", `{"k":null}`, `"{\"k\":null}"`, `"()"`, "9007199254740992", "9007199254740993"},
	row.Numeric:  {"9007199254740992", "9007199254740993", "0.1", "0.10000000000000000001", "1e400", "1e-400"},
	row.Int8:     {"9007199254740992", "9007199254740993"},
	row.TimeTZ:   {"10:00+00", "11:00+01", "00:00+00", "24:00+00"},
	row.Interval: {"1 mon", "30 days 10:30", "178000000 years", "-2000000000 days"},
}

// samples are values of one type, of which the first is NULL.
type samples struct {
	typ    row.Type
	values []row.Value
}

func parseSamples(t *testing.T, d *row.Descriptor) samples {
	s := samples{row.T(d.OID), []row.Value{row.Null}}
	for _, text := range slices.Concat(d.Samples, lookalikes[d.OID]) {
		v, err := row.ParseText(s.typ, text)
		if err != nil {
			t.Fatal(err)
		}
		s.values = append(s.values, v)
	}
	return s
}

// inArrays puts each value into arrays of one and two dimensions.
func (s samples) inArrays() samples {
	list := func(values ...row.Value) row.Value { return row.NewList(values) }
	out := samples{s.typ.Array(), []row.Value{row.Null, list()}}
	for _, v := range s.values {
		out.values = append(out.values, list(v), list(v, v), list(list(v)), list(list(v, v)), list(list(v), list(v)))
	}
	return out
}

// inComposites puts each value into a composite type whose one field is named like the key column.
func (s samples) inComposites() samples {
	oid := row.CompositeOID(row.CompositeClass(s.typ.Composite()) + 1)
	out := samples{row.CompositeOf(oid, "wrapper", []row.Field{{Name: "k", Type: s.typ}}), []row.Value{row.Null}}
	for _, v := range s.values {
		out.values = append(out.values, row.NewRecord([]row.Value{v}))
	}
	return out
}

// keyFormats returns a function that writes keys for each format of records, and for subscribers.
func keyFormats(s *row.Schema) map[string]func([]byte, row.Row) ([]byte, error) {
	var message protobufMessage
	var record registered
	var columns []sql.Column
	for i, c := range s.Columns {
		message.fields = append(message.fields, protobufField{&catalog.Column{Name: c.Name, Type: c.Type}, i, protowire.Number(i + 1)})
		record.fields = append(record.fields, field{fieldType: flatAvroLanguage.typeOf(c.Type)})
		columns = append(columns, sql.Column{Name: c.Name, Type: c.Type})
	}
	subscribers := feed.NewEncoding(columns, s.Key)
	formats := map[string]func([]byte, row.Row) ([]byte, error){
		"json":     newJSON(s, s).key,
		"debezium": (&debeziumEncoder{jsonEncoder: newJSON(s, s)}).key,
		"avro":     (&avroEncoder{keyColumns: s.Key, keys: record}).key,
		"protobuf": (&protobufEncoder{keys: message}).key,
		// A subscriber compares parsed keys, and package json rounds numbers as JavaScript does.
		"a subscription": func(dst []byte, r row.Row) ([]byte, error) {
			var parsed any
			err := json.Unmarshal(subscribers.Key(r), &parsed)
			return fmt.Appendf(dst, "%#v", parsed), err
		},
	}
	for _, decimals := range []string{"precise", "double", "string"} {
		rows := newConnectRows(s, decimals)
		formats["Debezium's types with "+decimals+" decimals"] = (&debeziumEncoder{jsonEncoder: newJSON(s, s), typed: rows, typedKey: rows}).key
	}
	return formats
}

// Of two rows with one key, compaction keeps only one, and so does a subscriber.
func TestDifferentValuesHaveDifferentKeys(t *testing.T) {
	for _, d := range row.Descriptors() {
		plain := parseSamples(t, d)
		shapes := []samples{plain, plain.inComposites(), plain.inComposites().inComposites(), plain.inComposites().inArrays()}
		if d.Kind != row.KindList && row.Supported(plain.typ.Array().OID) {
			shapes = append(shapes, plain.inArrays(), plain.inArrays().inComposites())
		}
		for _, s := range shapes {
			columns := []row.Column{{Name: "k", Type: s.typ}, {Name: "other", Type: row.T(row.Int4)}}
			for _, key := range [][]int{{0}, {0, 1}} {
				for format, write := range keyFormats(&row.Schema{Columns: columns[:len(key)], Key: key}) {
					if collision := s.findCollision(write, len(key)); collision != "" {
						t.Errorf("%s, %d columns, %s in %s: %s", format, len(key), d.Info.Name, s.typ, collision)
					}
				}
			}
		}
	}
}

// findCollision describes two different values with one key, or returns "". The key's other columns are NULL.
func (s samples) findCollision(write func([]byte, row.Row) ([]byte, error), width int) string {
	seen := map[string]row.Value{}
	for _, v := range s.values {
		key, err := write(nil, row.Row{v, row.Null}[:width])
		if err != nil {
			continue // A row that the format cannot express is not sent.
		}
		other, found := seen[string(key)]
		if found && row.CompareTyped(s.typ, v, other) != 0 {
			return fmt.Sprintf("%q and %q have the key %q", v.Text(s.typ), other.Text(s.typ), key)
		}
		seen[string(key)] = v
	}
	return ""
}
