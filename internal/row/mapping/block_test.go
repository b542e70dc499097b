package mapping

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
)

// compareBlocks reads payloads in blocks of the sizes that next returns, and fails unless a Mapper returns the same for each accepted one. It
// returns how many were accepted, and how many the Mapper takes. w is nil for JSON.
func compareBlocks(t testing.TB, b *Block, w *Writer, payloads [][]byte, next func() int) (accepted, valid int) {
	t.Helper()
	decode := b.m.JSON
	if w != nil {
		decode = w.Decode
	}
	for len(payloads) > 0 {
		n := 0
		for most := min(next(), len(payloads)); n < most && b.HasRoom(len(payloads[n])); n++ {
			b.Add(w, payloads[n])
		}
		set := b.Decode()
		for i, payload := range payloads[:n] {
			want, err := decode(payload) // This also overwrites the Mapper's memory, on which the block must not rely.
			if err == nil {
				valid++
			}
			if set&bit(i) == 0 {
				continue
			}
			accepted++
			want.Row = slices.Clone(want.Row)
			got := b.Record(i)
			if err != nil || want.Delete || want.Unmatched && !got.Unmatched || !reflect.DeepEqual(got.Row, want.Row) {
				t.Fatalf("%q for %v:\nblock  %s\nmapper %s", payload, b.m.schema.Columns, show(b.m.schema, got, nil), show(b.m.schema, want, err))
			}
		}
		// No step may depend on what an earlier block has left in the buffer.
		if b.text != nil {
			for i := range b.size + blockPadding {
				b.text[i] = `1",}`[i%4]
			}
		}
		b.Release()
		payloads = payloads[n:]
	}
	return accepted, valid
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

func everyType() (all []row.Type) {
	for _, d := range row.Descriptors() {
		all = append(all, row.T(d.OID))
	}
	for name := range strings.SplitSeq("varchar(3) char(3) numeric(6,2) timestamp(3) timestamptz(0) int[] text[] jsonb[] numeric[]", " ") {
		typ, _ := row.TypeByName(name)
		all = append(all, typ)
	}
	return append(all, row.CompositeOf(row.CompositeOID(1), "pair", []row.Field{{Name: "a", Type: row.T(row.Int4)}, {Name: "b", Type: row.T(row.Text)}}))
}

var (
	commonTypes = []row.OID{row.Bool, row.Int2, row.Int4, row.Int8, row.Float8, row.Text, row.Date, row.Timestamp, row.TimestampTZ, row.JSONB}
	fieldNames  = strings.Fields("a b c a_name_that_is_longer_than_two_words a_name_that_is_longer_than_two_wordz A old x data after op payload")
)

// randomMapper returns a mapper whose columns have some of fieldNames.
func randomMapper(random *rand.Rand) *Mapper {
	s, types := &row.Schema{}, everyType()
	o := Options{Relation: map[string]string{}, Released: random.IntN(8) == 0}
	for _, name := range []string{"a", "b", "c", fieldNames[3], "data", "op"} {
		c := row.Column{Name: name, Type: row.T(pick(random, commonTypes))}
		if random.IntN(3) == 0 {
			c.Type = pick(random, types)
		}
		if name == "b" {
			c.Former = []string{"old"}
		}
		if name == "a" || random.IntN(3) > 0 {
			def, _ := row.ParseText(c.Type, pick(random, []string{"1", "no value"}))
			s.Columns, o.Defaults = append(s.Columns, c), append(o.Defaults, def)
		}
	}
	if random.IntN(3) == 0 {
		option := pick(random, []string{EpochUnit, EpochUnit, BinaryEncoding, JSONStrings, JSONUnions})
		o.Relation[option] = pick(random, ColumnOptions[option])
		o.Columns = []map[string]string{{option: o.Relation[option]}}
	}
	if random.IntN(5) == 0 {
		o.Relation[Envelope] = "none"
	}
	return New(s, o)
}

var sampleTexts = func() []string {
	all := []string{"é", "\xff", "a\x00", "abcdefgh\x00", "abcdefg\xc3", "ab ", "abc  ", "2024-02-29 10:00:00", "2023-02-29", "2024-01-02T03:04:05.678+02:00", "17", `{"a": 1e300}`,
		strings.Repeat("long ", 30)}
	for _, d := range row.Descriptors() {
		all = append(all, d.Samples...)
	}
	return all
}()

func randomText(random *rand.Rand) string {
	return pick(random, sampleTexts[:pick(random, []int{13, len(sampleTexts)})])
}

func randomInteger(random *rand.Rand) int64 {
	edge := pick(random, []int64{0, math.MaxInt16, math.MaxInt32, math.MaxUint32, math.MaxInt64, lastDay, -firstDay, 253402300799, 62135596800000})
	return pick(random, []int64{edge + random.Int64N(3) - 1, random.Int64() >> random.IntN(64), random.Int64N(100)}) * pick(random, []int64{1, 1, -1})
}

var jsonValues = strings.Split(`null|true|false|-0|-0.0|01|1.|.5|-|5.0|1e2|1E+900|1e-400|0.1|123456789012345.6|9007199254740993|"\u00e9\n"|"\u0000"|"\ud800"|"\q"|`+
	`[]|[1,null]|[[1],[2]]|["a\tb"]|{}|{"a": 1,"b":"\""}|{"a":{"b":[1.50,1e700]}}|"c"`, "|")

func randomJSON(random *rand.Rand) string {
	switch random.IntN(4) {
	case 0:
		return fmt.Sprint(randomInteger(random))
	case 1:
		return fmt.Sprintf("%.*f", random.IntN(14), random.NormFloat64()*math.Pow10(random.IntN(10)))
	case 2:
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(randomText(random)) + `"`
	}
	return pick(random, jsonValues)
}

// damage changes a few bytes of one payload in eight.
func damage(random *rand.Rand, payload []byte) []byte {
	const letters = "\x00\x01\x02\x08\x0a\x10\x1f\x7f\x80\xff \n\"\\,:{}-09.ea"
	for n := random.IntN(16) - 13; n > 0 && len(payload) > 0; n-- {
		at := random.IntN(len(payload))
		end := pick(random, []int{at, at + 1, at + 1, len(payload)})
		payload = slices.Replace(payload, at, end, []byte(letters[random.IntN(len(letters)):][:random.IntN(2)])...)
	}
	return payload
}

// jsonPayloads returns records in a few orders and spacings. Most of their values fit their columns.
func jsonPayloads(random *rand.Rand, m *Mapper) (all [][]byte) {
	names := slices.Concat(fieldNames[:4], []string{pick(random, fieldNames), pick(random, fieldNames)})
	for range 150 {
		if random.IntN(20) == 0 {
			random.Shuffle(len(names), reflect.Swapper(names))
		}
		space := pick(random, []string{"", "", "", " ", "\n\t"})
		var fields []string
		for _, name := range names {
			field := ""
			for range 6 {
				field = `"` + name + `":` + space + randomJSON(random)
				if _, err := m.JSON([]byte("{" + field + "}")); err == nil {
					break
				}
			}
			if random.IntN(5) > 0 {
				fields = append(fields, field)
			}
		}
		all = append(all, damage(random, []byte("{"+strings.Join(fields, ","+space)+pick(random, []string{"}", "}", " }\n"}))))
	}
	return all
}

var avroSamples = strings.Fields(`"boolean" "int" "long" "float" "double" "string" "bytes" "null" {"type":"int","logicalType":"date"}
	{"type":"long","logicalType":"timestamp-millis"} {"type":"long","logicalType":"local-timestamp-micros"} {"type":"long","logicalType":"timestamp-nanos"}
	{"type":"int","logicalType":"time-millis"} {"type":"string","logicalType":"uuid"} {"type":"bytes","logicalType":"decimal","precision":9,"scale":2}
	{"type":"enum","name":"e#","symbols":["t","f"]} {"type":"array","items":["null","long"]} {"type":"map","values":"string"} ["int","string","null"]
	{"type":"record","name":"r#","fields":[{"name":"a","type":"int"},{"name":"b","type":"string"}]}`)

var protobufSamples = strings.Split("bool,int32,int64,sint32,sint64,uint32,uint64,fixed32,sfixed64,float,double,string,string,bytes,E,N,google.protobuf.Timestamp,"+
	"optional int64,optional string,repeated int32,repeated string,map", ",")

// randomWriter returns a schema whose fields mostly fit their columns.
func randomWriter(t testing.TB, random *rand.Rand, m *Mapper, format schema.Type) *Writer {
	compile := func(fields []string) *Writer {
		if format == schema.Avro {
			return m.Avro(parse(t, format, `{"type":"record","name":"r","fields":[`+strings.Join(fields, ",")+`]}`).Avro, nil)
		}
		return m.Protobuf(parse(t, format, `syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M {`+strings.Join(fields, "\n")+
			`} enum E { t = 0; f = 1; } message N { int32 a = 1; string b = 2; }`).File.Messages().Get(0), nil)
	}
	var fields []string
	for n, name := range []string{"a", "b", fieldNames[3], pick(random, fieldNames[6:])} {
		field := ""
		for range 4 {
			if format == schema.Protobuf {
				field = fmt.Sprintf("%s %s = %d;", strings.Replace(pick(random, protobufSamples), "map", "map<string,int32>", 1), name, 1+n*9)
			} else if typ := strings.ReplaceAll(pick(random, avroSamples), "#", name); typ[0] == '[' || typ == `"null"` {
				field = fmt.Sprintf(`{"name":%q,"type":%s}`, name, typ)
			} else {
				field = fmt.Sprintf(`{"name":%q,"type":`+pick(random, []string{"%s", `["null",%s]`, `[%s,"null"]`})+`}`, name, typ)
			}
			w := compile([]string{field})
			if _, err := w.Decode(appendRandom(nil, random, w.format, w.top)); err == nil {
				break
			}
		}
		fields = append(fields, field)
	}
	if format == schema.Protobuf && random.IntN(3) == 0 {
		fields = append(fields, "oneof o { int32 c = 2; string other = 3; }")
	}
	return compile(fields)
}

// appendRandom appends a value of a shape. In Protobuf that is a whole message, and otherwise a value without its tag.
func appendRandom(b []byte, random *rand.Rand, f format, s *shape) []byte {
	if f == formatProtobuf {
		return appendMessage(b, random, s)
	}
	switch s.avro {
	case avroBoolean, avroEnum:
		return append(b, byte(random.IntN(3)))
	case avroInt, avroLong:
		return binary.AppendVarint(b, randomInteger(random))
	case avroFloat:
		return binary.LittleEndian.AppendUint32(b, random.Uint32())
	case avroDouble:
		return binary.LittleEndian.AppendUint64(b, random.Uint64())
	case avroString, avroBytes:
		text := randomText(random)
		return append(binary.AppendVarint(b, int64(len(text))), text...)
	case avroUnion:
		i := random.IntN(len(s.branches))
		return appendRandom(append(b, byte(2*i)), random, f, s.branches[i])
	case avroArray, avroMap:
		for range random.IntN(3) {
			b = append(b, "\x02\x02k"[:1+2*(s.avro-avroArray)]...)
			b = appendRandom(b, random, f, s.items)
		}
		return append(b, 0)
	}
	for _, field := range s.fields {
		b = appendRandom(b, random, f, field.shape)
	}
	return b
}

func appendMessage(b []byte, random *rand.Rand, s *shape) []byte {
	fields := slices.Clone(s.fields)
	if random.IntN(8) == 0 {
		fields = append(fields, pick(random, fields), field{number: 99, shape: &shape{}})
		random.Shuffle(len(fields), reflect.Swapper(fields))
	}
	for _, f := range fields {
		times, value := min(random.IntN(4), 1), f.shape
		if f.shape.items != nil {
			times, value = random.IntN(3), f.shape.items
		}
		for range times {
			b = protowire.AppendTag(b, f.number, f.wire)
			switch {
			case f.wire == protowire.VarintType:
				b = protowire.AppendVarint(b, uint64(randomInteger(random)))
			case f.wire == protowire.Fixed32Type:
				b = protowire.AppendFixed32(b, random.Uint32())
			case f.wire == protowire.Fixed64Type:
				b = protowire.AppendFixed64(b, random.Uint64())
			case value.kind == kindRecord:
				b = protowire.AppendBytes(b, appendMessage(nil, random, value))
			default:
				b = protowire.AppendString(b, randomText(random))
			}
		}
	}
	return b
}

func TestBlockEqualsMapper(t *testing.T) {
	for _, format := range []schema.Type{schema.JSON, schema.Avro, schema.Protobuf} {
		random, accepted, valid := rand.New(rand.NewPCG(1, 2)), 0, 0
		for range 200 {
			m := randomMapper(random)
			var w *Writer
			var payloads [][]byte
			if format == schema.JSON {
				payloads = jsonPayloads(random, m)
			} else {
				w = randomWriter(t, random, m, format)
				for range 150 {
					payloads = append(payloads, damage(random, appendRandom(nil, random, w.format, w.top)))
				}
			}
			a, v := compareBlocks(t, m.NewBlock(), w, payloads, func() int { return 1 + random.IntN(100) })
			accepted, valid = accepted+a, valid+v
		}
		if valid < 3000 || accepted < valid/4 {
			t.Errorf("%s: %d records are valid, and blocks accept %d", format, valid, accepted)
		}
	}
}

func TestBlockAcceptsIrregularRecords(t *testing.T) {
	records := bytes.Split([]byte(`{"a":1,"b":"x","d":1.5}|{"a": -2, "b": null, "d": 1e-7}|{"b":"é\n\u00e9"}|{"d":0.30000000000000004,"A":3,"old":"y"}|`+
		"{\n  \"x\": {\"y\": [1, \"\\\"\"]},\n  \"h\": {\"b\": 1, \"a\": []},\n  \"i\": [1, 2]\n}\n"+
		`|{"g":"2024-01-02T03:04:05.678Z","l":"2024-01-02","c":1.005,"f":true,"o":9223372036854775807,"op":"c"}`), []byte("|"))
	for _, options := range []string{"", "; binary_encoding=hex"} {
		if accepted, _ := compareBlocks(t, New(declare(t, manyTypes+options)).NewBlock(), nil, records, func() int { return 4 }); accepted != len(records) {
			t.Errorf("%d of %d records are accepted", accepted, len(records))
		}
	}
}

// A record's limits count for all its fields together, and for no other record.
func TestBlockKeepsLimitsOfEachRecord(t *testing.T) {
	fits, exceeds := []byte(`{"a":1e1500,"b":1}`), []byte(`{"a":1e1500,"b":1e1500}`)
	b := New(declare(t, "a numeric; b numeric")).NewBlock()
	if accepted, valid := compareBlocks(t, b, nil, [][]byte{fits, exceeds, fits, fits}, func() int { return 4 }); accepted != 3 || valid != 3 {
		t.Errorf("%d records are valid, and %d accepted", valid, accepted)
	}
}

func TestBlockHoldsFewLargeValues(t *testing.T) {
	for _, declaration := range []string{"a char(600000)", "a char(600000); b bytea binary_encoding=hex"} {
		payloads := slices.Repeat([][]byte{[]byte(`{"a":""}`)}, 8)
		if accepted, _ := compareBlocks(t, New(declare(t, declaration)).NewBlock(), nil, payloads, func() int { return 4 }); accepted != 4 {
			t.Errorf("%s: two blocks accept %d records, want two each", declaration, accepted)
		}
	}
}

func TestBlockAtItsBounds(t *testing.T) {
	b := New(declare(t, "a text; n bigint")).NewBlock()
	var payloads [][]byte
	for size := blockBytes - 30; size < blockBytes+3; size++ {
		for _, end := range []string{`"}`, `","n":12345678`, `","n":1}`, `","n"`, ``} {
			payloads = append(payloads, []byte(`{"a":"`+strings.Repeat("x", size-len(end)-6)+end), []byte(`{"n":1}`))
		}
	}
	for i := range 2 * maxSteps { // more names than a block learns
		payloads = append(payloads, fmt.Appendf(nil, `{"n":1,"%s%d":2}`, strings.Repeat("x", i%300), i))
	}
	if accepted, _ := compareBlocks(t, b, nil, payloads, func() int { return BlockRecords }); accepted < maxSteps || len(b.json.labels) > maxSteps {
		t.Errorf("%d records are accepted, with %d labels", accepted, len(b.json.labels))
	}
}

// Whatever a block accepts, a Mapper reads alike. seed chooses the columns, the schemas and the sizes of blocks. A newline separates payloads.
func FuzzBlock(f *testing.F) {
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := randomMapper(random)
		avro, protobuf := randomWriter(f, random, m, schema.Avro), randomWriter(f, random, m, schema.Protobuf)
		f.Add(seed, bytes.Join(append(jsonPayloads(random, m)[:3], appendRandom(nil, random, formatAvro, avro.top), appendMessage(nil, random, protobuf.top)), []byte("\n")))
	}
	f.Fuzz(func(t *testing.T, seed uint64, payloads []byte) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := randomMapper(random)
		b := m.NewBlock()
		for _, w := range []*Writer{randomWriter(t, random, m, schema.Avro), randomWriter(t, random, m, schema.Protobuf), nil} {
			compareBlocks(t, b, w, bytes.Split(payloads, []byte("\n")), func() int { return 1 + random.IntN(BlockRecords) })
		}
	})
}
