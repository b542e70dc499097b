package mapping

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
)

// declare reads "id int key; at timestamp epoch_unit=seconds; envelope=none": columns with their options, and the relation's options.
func declare(t testing.TB, text string) (*row.Schema, Options) {
	t.Helper()
	s, o := &row.Schema{}, Options{Relation: map[string]string{}}
	for part := range strings.SplitSeq(text, ";") {
		words := strings.Fields(part)
		if name, value, ok := strings.Cut(words[0], "="); ok {
			o.Relation[name] = value
			continue
		}
		typ, ok := row.TypeByName(words[1])
		if !ok {
			t.Fatal("no type " + words[1])
		}
		own := map[string]string{}
		for _, w := range words[2:] {
			if name, value, ok := strings.Cut(w, "="); ok {
				own[name] = value
			} else {
				s.Key = append(s.Key, len(s.Columns))
			}
		}
		name, former, _ := strings.Cut(words[0], "/")
		s.Columns, o.Columns = append(s.Columns, row.Column{Name: name, Type: typ, Former: strings.Fields(former)}), append(o.Columns, own)
	}
	return s, o
}

// show is a record as psql shows its row, or "!" and the fault.
func show(s *row.Schema, r Record, err error) string {
	if err != nil {
		return "!" + err.Error()
	}
	fields := make([]string, len(r.Row))
	for i, v := range r.Row {
		if fields[i] = "NULL"; !v.IsNull() {
			fields[i] = v.Text(s.Columns[i].Type)
		}
	}
	if r.Delete {
		return "delete " + strings.Join(fields, "|")
	}
	return strings.Join(fields, "|")
}

// expect compares a row exactly, and a fault by a part of its text.
func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if part, fault := strings.CutPrefix(want, "!"); got != want && (!fault || got[0] != '!' || !strings.Contains(got, part)) {
		t.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}

func parse(t testing.TB, typ schema.Type, text string, imports ...schema.Import) *schema.Schema {
	t.Helper()
	s, err := schema.Parse(typ, text, imports)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func connectField(schema, payload string) string {
	return `{"schema":{"type":"struct","fields":[{"field":"v",` + schema + `}]},"payload":{"v":` + payload + `}}`
}

func insertOf(after string) string {
	return `{"before":null,"after":` + after + `,"source":{"connector":"mysql"},"op":"c","ts_ms":5}`
}

func document(after string) string { return insertOf(string(row.AppendJSONString(nil, after))) }

func TestJSON(t *testing.T) {
	const table = "id int key; n int"
	for _, c := range []struct{ declaration, value, want string }{
		{"orderid int; new/old int", `{"orderId":1,"OLD":2}`, "1|2"},
		{"a int", `{"A":"x","a":2}`, "2"}, {"new/old int", `{"new":1,"old":2}`, "1"},
		{"a int", `{}`, "NULL"}, {"a int", `{"a":null}`, "NULL"}, {"a int", `{"b":1}`, "!none of the record's fields"}, {"id int key", `{"b":1}`, "NULL"},
		{"a int", `{"a":1,"b":"\u0000\ud800","\u0000":{"\udc00":1}}`, "1"}, {"a text", `{"a":"\u0000"}`, `!column "a"`},
		{"a int", "\xef\xbb\xbf{\"a\":1}", "1"}, {"a int", `[1]`, "!not a JSON object"}, {"a int", `{"a":1,"b":tru}`, "!expected"},

		{"v timestamptz", `{"v":1720000000}`, "!epoch_unit"},
		{"v timestamptz epoch_unit=seconds", `{"v":1720000000.25}`, "2024-07-03 09:46:40.25+00"},
		{"v timestamp; epoch_unit=milliseconds", `{"v":"1720000000123"}`, "2024-07-03 09:46:40.123"},
		{"v timestamp epoch_unit=nanoseconds; epoch_unit=seconds", `{"v":-1}`, "1969-12-31 23:59:59.999999"},
		{"v timestamp; epoch_unit=seconds", `{"v":"2024-01-02T03:04:05"}`, "2024-01-02 03:04:05"},
		{"v timestamp; epoch_unit=seconds", `{"v":1e15}`, "!out of range"}, {"v timestamp; epoch_unit=seconds", `{"v":1e999}`, "!out of range"},
		{"v date; epoch_unit=seconds", `{"v":19000}`, "!epoch_unit"}, {"v date epoch_unit=days", `{"v":19000}`, "2022-01-08"},
		{"v time; w interval; x timestamp[]; epoch_unit=seconds", `{"v":60,"w":90,"x":[0]}`, `00:01:00|00:01:30|{"1970-01-01 00:00:00"}`},
		{"v bytea", `{"v":"AQI="}`, `\x4151493d`}, {"v bytea binary_encoding=base64", `{"v":"AQI="}`, `\x0102`},
		{"v bytea binary_encoding=base64", `{"v":"\\x0a"}`, `\x0a`}, {"v bytea binary_encoding=hex", `{"v":"0a"}`, `\x0a`},
		{"v numeric(6,2) decimal_encoding=base64", `{"v":"+y4="}`, "-12.34"}, {"v numeric decimal_encoding=base64", `{"v":"BNI="}`, "!scale"},
		{"v jsonb", `{"v":"{\"a\":1}"}`, `"{\"a\":1}"`}, {"v jsonb json_strings=parse", `{"v":"{\"a\":1}"}`, `{"a": 1}`},
		{"v jsonb json_strings=parse", `{"v":"word"}`, `"word"`},

		{table, `{"schema":{"type":"struct"},"payload":{"id":1,"n":2}}`, "1|2"}, {table, `{"schema":null,"payload":null}`, "delete NULL|NULL"},
		{"payload jsonb", `{"schema":null,"payload":{"payload":1}}`, `{"payload": 1}`},
		{"payload jsonb; envelope=connect", `{"schema":null,"payload":{"payload":1}}`, `1`},
		{"v numeric", connectField(`"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}`, `"BNI="`), "12.34"},
		{"v numeric", connectField(`"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}`, `12.34`), "12.34"},
		{"v bytea", connectField(`"type":"bytes"`, `"AQI="`), `\x0102`},
		{"v date", connectField(`"type":"int32","name":"org.apache.kafka.connect.data.Date"`, `19000`), "2022-01-08"},
		{"v bigint", connectField(`"type":"int64","name":"org.apache.kafka.connect.data.Timestamp"`, `7`), "7"},
		{"v timestamp", connectField(`"type":"int64","name":"io.debezium.time.MicroTimestamp"`, `9223372036825200000`), "infinity"},
		{"v time[]", connectField(`"type":"array","items":{"type":"int32","name":"io.debezium.time.Time"}`, `[1000,null]`), "{00:00:01,NULL}"},
		{"v timetz", connectField(`"type":"string","name":"io.debezium.time.ZonedTime"`, `"10:15:30Z"`), "10:15:30+00"},
		{"v date", connectField(`"type":"string","name":"io.debezium.time.IsoDate"`, `"2024-01-02Z"`), "2024-01-02"},
		{"v interval", connectField(`"type":"string","name":"io.debezium.time.Interval"`, `"P1Y2M3DT4H5M6.78S"`), "1 year 2 mons 3 days 04:05:06.78"},
		{"v jsonb", connectField(`"type":"string","name":"io.debezium.data.Json"`, `"[1]"`), "[1]"},

		{table, insertOf(`{"id":1,"n":2}`), "1|2"}, {table, insertOf(`{"x":1}`), "!none of the record's fields"},
		{table, `{"before":{"id":1,"n":"x"},"after":null,"op":"d"}`, "delete 1|NULL"}, {table, `{"before":null,"after":null,"op":"t"}`, "!truncate"},
		{table, `{"before":{"id":1},"after":{"id":2},"op":"u"}`, "!changes"}, {table, `{"before":null,"after":null,"op":"u"}`, `!no "after"`},
		{table + "; ts_ms bigint", insertOf(`{"id":1,"n":2}`), "1|2|5"}, {table + "; op text", `{"id":1,"op":"u","after":{"id":2}}`, "1|NULL|u"},
		{"after jsonb; op text", insertOf(`{"after":1}`), `{"after": 1}|c`}, {"after jsonb; envelope=debezium", insertOf(`{"after":1}`), `1`},
		{table + "; envelope=none", insertOf(`{"id":1}`), "!none of the record's fields"},
		{"n int", `{"before":{"n":1},"after":null,"op":"d"}`, "!append-only"}, {"n int; op text", `{"before":{"n":1},"after":null,"op":"d"}`, "1|d"},
		{table, `{"id":1,"n":2,"__deleted":"true"}`, "delete 1|NULL"}, {table, `{"id":1,"n":2,"__deleted":false}`, "1|2"},
		{"id int key; __deleted bool", `{"id":1,"__deleted":"true"}`, "1|t"}, {"id int", `{"id":1,"__deleted":"true"}`, "1"},
		{"d date; b bool; x bytea; j jsonb; v numeric", insertOf(`{"d":1,"b":1,"x":"AQI=","j":"{\"a\":1}","v":{"scale":1,"value":"Dw=="}}`), `1970-01-02|t|\x0102|{"a": 1}|1.5`},
		{"v numeric(6,2)", insertOf(`{"v":"BNI="}`), "!decimal_encoding"},
		{"j jsonb", `{"before":null,"after":{"j":"1"},"source":{"connector":"miracledb"},"op":"c"}`, `"1"`},
		{"v int[]", insertOf(`{"v":[95, 95, 100, 101, 98, 101, 122, 105, 117, 109, 95, 117, 110, 97, 118, 97, 105, 108, 97, 98, 108, 101, 95, 118, 97, 108, 117, 101]}`), "!REPLICA IDENTITY"},
		{"v jsonb", insertOf(`{"v":"{\"__debezium_unavailable_value\": \"__debezium_unavailable_value\"}"}`), "!REPLICA IDENTITY"},
		{"v text", insertOf(`{"v":"__debezium_unavailable_value"}`), "!REPLICA IDENTITY"}, {"v text[]", insertOf(`{"v":["__debezium_unavailable_value"]}`), "!REPLICA IDENTITY"},
		{table + "; type text", `{"type":"insert","data":{"id":1,"n":2}}`, "!unknown envelope"}, {table + "; type text", `{"type":"INSERT","data":[{"id":1}]}`, "!unknown envelope"},
		{table, `{"id":1,"data":{"id":2}}`, "1|NULL"},

		{"_id text key; n bigint; at timestamptz; p numeric; b bytea; source jsonb; s jsonb",
			document(`{"_id": {"$oid": "5d50"},"n": {"$numberLong": "7"},"at": {"$date": 1000},"p": {"$numberDecimal": "1.50"},"b": {"$binary": "AQI=","$type": "00"},"s": "1"}`),
			`5d50|7|1970-01-01 00:00:01+00|1.50|\x0102|NULL|"1"`},
		{"j jsonb", document(`{"j":{"a":[{"$numberLong":"7"},{"$date":"2020-01-01T00:00:00Z"}]}}`), `{"a": [7, "2020-01-01T00:00:00+00:00"]}`},
	} {
		s, o := declare(t, c.declaration)
		r, err := New(s, o).JSON([]byte(c.value))
		expect(t, c.declaration+" from "+c.value, show(s, r, err), c.want)
	}
}

func longs(numbers ...int64) (b []byte) {
	for _, n := range numbers {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func TestAvro(t *testing.T) {
	logical := func(typ, name string) string { return `{"type":"` + typ + `","logicalType":"` + name + `"}` }
	debezium := func(name string) string { return `{"type":"long","connect.name":"io.debezium.time.` + name + `"}` }
	const union = `["null","int",{"type":"record","name":"n.A","fields":[{"name":"x","type":"int"}]}]`
	for _, c := range []struct {
		typ, column string
		payload     []byte
		want        string
	}{
		{logical("long", "timestamp-micros"), "timestamptz", longs(253402214400e6), "9999-12-31 00:00:00+00"},
		{logical("long", "timestamp-millis"), "bigint", longs(1500), "1500"}, {logical("long", "timestamp-millis"), "timestamptz", longs(1 << 62), "!out of range"},
		{logical("long", "timestamp-millis"), "timestamptz epoch_unit=seconds", longs(1500), "1970-01-01 00:00:01.5+00"},
		{logical("long", "timestamp-nanos"), "timestamptz", longs(1500), "1970-01-01 00:00:00.000001+00"},
		{logical("long", "local-timestamp-nanos"), "date", longs(-1), "1969-12-31"},
		{logical("long", "timestamp-nanos"), "jsonb", longs(1500), "1500"}, {logical("long", "timestamp-nanos"), "text", longs(1500), "1500"},
		{logical("long", "timestamp-nanos"), "jsonb json_logical_types=all", longs(1e9), `"1970-01-01T00:00:01+00:00"`},
		{logical("int", "date"), "text", longs(1), "1970-01-02"}, {logical("int", "time-millis"), "time", longs(-1), "!out of range"},
		{debezium("MicroTimestamp"), "timestamp", longs(1e6), "1970-01-01 00:00:01"}, {debezium("MicroTimestamp"), "bigint", longs(7), "7"},
		{debezium("NanoTime"), "time", longs(1e9), "00:00:01"}, {debezium("MicroDuration"), "interval", longs(1e6), "00:00:01"},
		{debezium("MicroTime"), "interval", longs(-90000e6), "-25:00:00"}, {debezium("Date"), "date", longs(2146033979), "infinity"},
		{`"long"`, "timestamp", longs(7), "!epoch_unit"}, {`"long"`, "timestamp epoch_unit=seconds", longs(7), "1970-01-01 00:00:07"},
		{logical("bytes", "big-decimal"), "numeric", []byte{8, 4, 4, 0xd2, 4}, "12.34"}, {logical("bytes", "big-decimal"), "numeric", []byte{6, 2, 5, 3}, "500"},
		{`{"type":"fixed","name":"u","size":16,"logicalType":"uuid"}`, "text", make([]byte, 16), "00000000-0000-0000-0000-000000000000"},
		{`{"type":"fixed","name":"d","size":12,"logicalType":"duration"}`, "interval", []byte{1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0}, "1 mon 2 days 00:00:00.003"},
		{`{"type":"record","name":"io.debezium.data.VariableScaleDecimal","fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}`, "numeric", []byte{2, 2, 15}, "1.5"},
		{`{"type":"array","items":{"type":"array","items":"int"}}`, "int[]", longs(2, 1, 5, 0, 1, 6, 0, 0), "{{5},{6}}"},
		{`{"type":"array","items":{"type":"array","items":"int"}}`, "int[]", longs(2, 1, 5, 0, 0, 0), "!same length"},
		{`{"type":"array","items":"null"}`, "int[]", longs(1<<40, 0), "!too many values"},
		{union, "jsonb", longs(2, 5), `{"x": 5}`}, {union, "jsonb json_unions=named", longs(2, 5), `{"n.A": {"x": 5}}`}, {union, "int", longs(3), "!branch 3"},
		{`["null","int"]`, "jsonb json_unions=named", longs(1, 5), "5"},
		{`{"type":"string","connect.name":"io.debezium.data.Json"}`, "jsonb", []byte("\x021"), `"1"`},
		{`"string"`, "text", []byte("\x02\xff"), "!UTF-8"}, {`"int"`, "int", longs(1, 2), "!after its value"},
	} {
		s, o := declare(t, "v "+c.column)
		w := New(s, o).Avro(parse(t, schema.Avro, `{"type":"record","name":"r","fields":[{"name":"V","type":`+c.typ+`}]}`).Avro, nil)
		r, err := w.Decode(c.payload)
		expect(t, c.typ+" as "+c.column, show(s, r, err), c.want)
	}
}

// A union of records fills columns by the fields of its branch, or a lone json column whole.
func TestAvroUnionAsValue(t *testing.T) {
	union := parse(t, schema.Avro, `[{"type":"record","name":"A","fields":[{"name":"id","type":"int"}]},{"type":"record","name":"B","fields":[{"name":"id","type":"int"},{"name":"v","type":"int"}]}]`)
	for declaration, want := range map[string]string{"id int; v int": "1|5", "v int": "5", "v jsonb": `{"v": 5, "id": 1}`, "v jsonb json_unions=named": `{"B": {"v": 5, "id": 1}}`} {
		s, o := declare(t, declaration)
		r, err := New(s, o).Avro(union.Avro, nil).Decode(longs(1, 1, 5))
		expect(t, declaration, show(s, r, err), want)
	}
}

const googleTypes = `syntax = "proto3"; package google.type; import "google/protobuf/duration.proto";
message Date { int32 year = 1; int32 month = 2; int32 day = 3; }
message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }
message TimeZone { string id = 1; }
message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
  oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
message Decimal { string value = 1; }
message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }`

func TestProtobuf(t *testing.T) {
	types := schema.Import{Name: "types.proto", Schema: parse(t, schema.Protobuf, googleTypes)}
	const civil = "year:2024 month:1 day:2 hours:3"
	for _, c := range []struct{ field, column, value, want string }{
		{"google.type.Date", "date", "v{year:2024 month:1 day:2}", "2024-01-02"}, {"google.type.Date", "date", "v{month:1 day:2}", "!out of range"},
		{"google.type.Date", "jsonb", "v{year:2024 month:1 day:2}", `{"day": 2, "year": 2024, "month": 1}`},
		{"google.type.Date", "jsonb json_logical_types=all", "v{year:2024 month:1 day:2}", `"2024-01-02"`},
		{"repeated google.type.TimeOfDay", "time[]", "v{hours:1 nanos:5000} v{}", "{01:00:00.000005,00:00:00}"},
		{"google.type.DateTime", "timestamp", "v{" + civil + "}", "2024-01-02 03:00:00"},
		{"google.type.DateTime", "timestamptz", "v{" + civil + " utc_offset{seconds:-5400}}", "2024-01-02 04:30:00+00"},
		{"google.type.DateTime", "timestamptz", "v{" + civil + ` time_zone{id:"Europe/Berlin"}}`, "2024-01-02 02:00:00+00"},
		{"google.type.Decimal", "numeric", `v{value:"1.50"}`, "1.50"}, {"google.type.Money", "numeric(6,2)", "v{nanos:-750000000}", "-0.75"},
		{"google.protobuf.Timestamp", "timestamptz", "v{seconds:1 nanos:1999}", "1970-01-01 00:00:01.000001+00"},
		{"google.protobuf.Duration", "interval", "v{seconds:-61}", "-00:01:01"},
		{"google.protobuf.Int64Value", "int", "v{}", "0"}, {"google.protobuf.Int64Value", "int", "", "NULL"},
		{"google.protobuf.Struct", "jsonb", `v{fields{key:"a" value{list_value{values{null_value:NULL_VALUE} values{number_value:1.5}}}}}`, `{"a": [null, 1.5]}`},
		{"google.protobuf.Value", "text", `v{string_value:"x"}`, "x"},
		{"google.protobuf.Any", "jsonb", `v{type_url:"x/N" value:"\x08\x05"}`, `{"value": {"e": "A", "n": 5, "s": []}, "type_url": "x/N"}`},
		{"google.protobuf.Any", "jsonb", `v{type_url:"x/Other" value:"\x08"}`, `{"value": "\\x08", "type_url": "x/Other"}`},
		{"N", "jsonb", "v{}", `{"e": "A", "n": 0, "s": []}`}, {"map<int32,N>", "jsonb", "v{key:1 value{o:0}}", `{"1": {"e": "A", "n": 0, "o": 0, "s": []}}`},
		{"E", "text", "v:B", "B"}, {"E", "int", "v:B", "1"}, {"repeated sint32", "int[]", "v:[-1,2]", "{-1,2}"}, {"repeated string", "text[]", "", "{}"},
		{"uint64", "numeric", "v:18446744073709551615", "18446744073709551615"}, {"int64", "timestamp epoch_unit=seconds", "v:7", "1970-01-01 00:00:07"},
	} {
		x := parse(t, schema.Protobuf, `syntax = "proto3"; import "types.proto"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
			import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/wrappers.proto";
			message M { `+c.field+` v = 1; } message N { int32 n = 1; optional int32 o = 2; repeated string s = 3; E e = 4; } enum E { A = 0; B = 1; }`, types)
		message := dynamicpb.NewMessage(x.File.Messages().Get(0))
		if err := prototext.Unmarshal([]byte(c.value), message); err != nil {
			t.Fatal(err)
		}
		payload, err := proto.Marshal(message)
		if err != nil {
			t.Fatal(err)
		}
		s, o := declare(t, "v "+c.column)
		r, err := New(s, o).Protobuf(message.Descriptor(), nil).Decode(payload)
		expect(t, c.field+" "+c.value+" as "+c.column, show(s, r, err), c.want)
	}
}

// The last member of a oneof counts, and a message that comes in parts is merged.
func TestProtobufOccurrences(t *testing.T) {
	x := parse(t, schema.Protobuf, `syntax = "proto3"; message M { oneof o { int32 a = 1; int32 b = 2; } N n = 3; repeated int32 r = 4; } message N { int32 x = 1; int32 y = 2; }`)
	s, o := declare(t, "a int; b int; n jsonb; r int[]")
	r, err := New(s, o).Protobuf(x.File.Messages().Get(0), nil).Decode([]byte{8, 1, 32, 7, 26, 2, 8, 5, 16, 2, 26, 2, 16, 6, 34, 2, 8, 9})
	expect(t, "a message", show(s, r, err), `NULL|2|{"x": 5, "y": 6}|{7,8,9}`)
}

func TestKeys(t *testing.T) {
	for _, c := range []struct{ declaration, key, want string }{
		{"id bigint key", "\x00\x00\x00\x00\x00\x00\x00\xc8", "200"}, {"id bigint key", "\xff\xff\xff\xfe", "-2"}, {"id int key", "\x00\x07", "7"},
		{"id int key", "1234", "1234"}, {"id int key; key_format=binary", "1234", "825373492"}, {"id int key", "junk", "!invalid input"}, {"id int key", "\xff\x00\xc8", "!"},
		{"id float8 key", "\x3f\xf8\x00\x00\x00\x00\x00\x00", "1.5"}, {"id bool key", "\x01", "t"}, {"id bytea key", "\x00\xff", `\x00ff`},
		{"id uuid key", string(make([]byte, 16)), "00000000-0000-0000-0000-000000000000"},
		{"id timestamp key epoch_unit=seconds", "\x00\x00\x00\x07", "1970-01-01 00:00:07"}, {"id timestamp key epoch_unit=seconds", "7", "1970-01-01 00:00:07"},
		{"id int key", "Struct{id=7}", "7"}, {"a text key; b int key", "Struct{a=x,y,B=2}", "x,y|2"}, {"a text key; b int key", "Struct{a=x}", `!no value for "b"`},
		{"id text key", `{"schema":{"type":"struct"},"payload":{"id":"1"}}`, "1"}, {"id text key", `{"schema":{"type":"string"},"payload":"1"}`, "1"},
		{"id text key", `{"other":1}`, "!no value"}, {"id text key; key_format=string", `{"other":1}`, `{"other":1}`}, {"id text key", `{not json`, `{not json`},
		{"id text key", `"x"`, "x"}, {"id jsonb key", `{"id":1}`, `{"id": 1}`},
		{"_id text key", `{"id":"{\"$oid\": \"5d50\"}"}`, "5d50"}, {"_id int key", `{"id":"1004"}`, "1004"}, {"_id text key", `{"id":"\"a\""}`, "a"},
		{"d date key; envelope=debezium", `{"d":1}`, "1970-01-02"},
	} {
		k := NewKeys(declare(t, c.declaration))
		values, _, err := k.Decode([]byte(c.key))
		expect(t, fmt.Sprintf("%s from %q", c.declaration, c.key), show(k.schema, Record{Row: values}, err), c.want)
	}
}

const manyTypes = "a int; b/old text; c numeric(6,2); d float8; e real; f bool; g timestamptz; h jsonb; i int[]; j bytea; k varchar(3); l date; m jsonb[]; n json; o bigint; p numeric"

// The shortcut for flat JSON and the general rules agree, and both keep every row that version 0 makes of a record with exact names.
func TestShortcutEqualsGeneralRules(t *testing.T) {
	s, o := declare(t, manyTypes)
	fast, general, released := New(s, o), New(s, o), jsonrow.NewDecoder(s, jsonrow.Options{})
	general.flat = nil
	names := strings.Fields("a b c d e f g h i j k l m n o p A B old OLD x data payload after op __deleted")
	values := strings.Split(`null|true|0|-0|7|5.0|5.5|1e2|1e40|1e-400|9223372036854775808|0.1|"7"|"t"|"abcd"|"\u00e9\n"|"\\x00"|"2024-01-02"|"NaN"|"{1,2}"|[]|[1,null]|[[1],[2]]|[[1],2]|[[]]|{}|{"a": 1}|{"a":{"b":[1.50]}}`, "|")
	random, accepted := rand.New(rand.NewPCG(1, 2)), 0
	for range 30000 {
		var fields []string
		exact, seen := true, map[int]bool{}
		for range 1 + random.IntN(3) {
			i := random.IntN(len(names))
			exact, seen[i] = exact && i < len(s.Columns) && !seen[i], true
			fields = append(fields, fmt.Sprintf("%q: %s", names[i], values[random.IntN(len(values))]))
		}
		value := []byte("{" + strings.Join(fields, ",") + "}")
		r, err := general.JSON(value)
		want := show(s, r, err)
		if r, err = fast.JSON(value); show(s, r, err) != want {
			t.Fatalf("%s:\nshortcut %s\n general %s", value, show(s, r, err), want)
		}
		if old, oldErr := released.Decode(value); exact && (err == nil) != (oldErr == nil) || exact && err == nil && show(s, Record{Row: old}, nil) != want {
			t.Fatalf("%s:\nversion 0 %s\n  general %s", value, show(s, Record{Row: old}, oldErr), want)
		}
		if err == nil {
			accepted++
		}
	}
	if accepted < 3000 {
		t.Errorf("only %d records were rows", accepted)
	}
}

// No bytes make a reader panic, and a row has only valid values.
func FuzzValues(f *testing.F) {
	f.Add([]byte(insertOf(`{"a":1,"l":5,"p":{"scale":1,"value":"Dw=="}}`)))
	f.Add([]byte(document(`{"h":{"$date":{"$numberLong":"5"}},"j":{"$binary":{"base64":"AQ=="}}}`)))
	f.Add([]byte(`{"schema":{"type":"struct","fields":[{"field":"h","type":"array","items":{"type":"bytes","name":"io.debezium.data.VariableScaleDecimal"}}]},"payload":{"h":[{},"",1]}}`))
	f.Add([]byte("\x02\x02\x02\x02k\x04\x00\x00\x00\x00"))
	f.Add([]byte("\x08\x01\x12\x04\x12\x02\x08\x01\x1a\x02\x01\x02\x22\x05\x0a\x03x/M\x2a\x02\x08\x00"))
	f.Add([]byte("Struct{a=1}"))
	s, o := declare(f, manyTypes)
	m := New(s, o)
	avro := m.Avro(parse(f, schema.Avro, `{"type":"record","name":"r","fields":[{"name":"a","type":"int"},{"name":"h","type":["null",{"type":"map","values":"r"}]},
		{"name":"i","type":{"type":"array","items":["null","long"]}}]}`).Avro, nil)
	protobuf := m.Protobuf(parse(f, schema.Protobuf, `syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
		message M { int32 a = 1; M h = 2; repeated int32 i = 3; google.protobuf.Any n = 4; repeated google.protobuf.Value m = 5; map<string,M> x = 6; }`).File.Messages().Get(0), nil)
	keys, survey := NewKeys(declare(f, "_id text key")), NewSurvey()
	f.Fuzz(func(t *testing.T, value []byte) {
		for _, decode := range []func([]byte) (Record, error){m.JSON, avro.Decode, protobuf.Decode} {
			r, err := decode(value)
			for i := 0; err == nil && i < len(r.Row); i++ {
				if v, typ := r.Row[i], s.Columns[i].Type; !v.IsNull() {
					if _, err := row.ParseText(typ, v.Text(typ)); err != nil {
						t.Fatalf("%q gives %s an invalid value: %v", value, s.Columns[i].Name, err)
					}
				}
			}
		}
		_, _, _ = keys.Decode(value)
		_ = survey.Value(nil, value)
		survey.RecordKey(nil, value)
	})
}
