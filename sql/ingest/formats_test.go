package ingest_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// spelled is one value as SQL's text, and as the libraries of JSON, Avro and Protobuf's JSON take it.
type spelled struct {
	sql                  string
	json, avro, protobuf any
}

func alike(v any) spelled { return spelled{fmt.Sprint(v), v, v, v} }

// fieldType is a type in the three schema languages. branch names it in an Avro union, and # stands for the field's number.
type fieldType struct {
	column, avro, branch, protobuf string
	random                         func(*rand.Rand) spelled
}

func randomMoment(r *rand.Rand) time.Time { return time.UnixMicro(r.Int64N(3e17) - 6e16).UTC() }

func jsonText(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

var fieldTypes = []fieldType{
	{"int", `"int"`, "int", "optional sint32", func(r *rand.Rand) spelled { return alike(int(int32(r.Uint32())) >> r.IntN(33)) }},
	{"bigint", `"long"`, "long", "optional int64", func(r *rand.Rand) spelled { return alike(int64(r.Uint64()) >> r.IntN(64)) }},
	{"float8", `"double"`, "double", "google.protobuf.DoubleValue", func(r *rand.Rand) spelled { return alike(r.NormFloat64() * 1e9) }},
	{"bool", `"boolean"`, "boolean", "optional bool", func(r *rand.Rand) spelled { return alike(r.IntN(2) == 0) }},
	{"text", `"string"`, "string", "optional string", func(r *rand.Rand) spelled { return alike([]string{"", "é😀", "a\"b\\\n", "null"}[r.IntN(4)]) }},
	{"text", `{"type":"enum","name":"E#","symbols":["ON","OFF"]}`, "E#", "optional E", func(r *rand.Rand) spelled { return alike([]string{"ON", "OFF"}[r.IntN(2)]) }},
	{"bytea OPTIONS (binary_encoding 'base64')", `"bytes"`, "bytes", "optional bytes", func(r *rand.Rand) spelled {
		b := []byte{byte(r.Uint32()), 0, byte(r.Uint32())}[:r.IntN(4)]
		return spelled{fmt.Sprintf(`\x%x`, b), base64.StdEncoding.EncodeToString(b), b, b}
	}},
	{"numeric(30,2)", `{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}`, "bytes.decimal", "google.type.Decimal", func(r *rand.Rand) spelled {
		n := big.NewRat(int64(r.Uint64())>>r.IntN(64), 100)
		return spelled{n.FloatString(2), json.Number(n.FloatString(2)), n, map[string]any{"value": n.FloatString(2)}}
	}},
	{"timestamptz", `{"type":"long","logicalType":"timestamp-micros"}`, "long.timestamp-micros", "google.protobuf.Timestamp", func(r *rand.Rand) spelled {
		t := randomMoment(r)
		return spelled{t.Format(time.RFC3339Nano), t, t, t}
	}},
	{"timestamp OPTIONS (epoch_unit 'milliseconds')", `"long"`, "long", "optional sfixed64", func(r *rand.Rand) spelled {
		t := randomMoment(r).Truncate(time.Millisecond)
		return spelled{t.Format(time.RFC3339Nano), t.UnixMilli(), t.UnixMilli(), t.UnixMilli()}
	}},
	{"date", `{"type":"int","logicalType":"date"}`, "int.date", "google.type.Date", func(r *rand.Rand) spelled {
		t := time.Unix(r.Int64N(100000)*86400, 0).UTC()
		return spelled{t.Format(time.DateOnly), t.Format(time.DateOnly), t, map[string]any{"year": t.Year(), "month": int(t.Month()), "day": t.Day()}}
	}},
	{"int[]", `{"type":"array","items":"int"}`, "array", "google.protobuf.ListValue", func(r *rand.Rand) spelled {
		list := r.Perm(r.IntN(4))
		return spelled{"{" + strings.Trim(jsonText(list), "[]") + "}", list, list, list}
	}},
	{"jsonb", `{"type":"record","name":"N#","fields":[{"name":"n","type":"int"},{"name":"on","type":"boolean"},{"name":"tags","type":{"type":"array","items":"string"}},
		{"name":"by","type":{"type":"map","values":"int"}}]}`, "N#", "N", func(r *rand.Rand) spelled {
		v := map[string]any{"n": r.IntN(2), "on": r.IntN(2) == 0, "tags": []string{"", "x"}[:r.IntN(3)], "by": map[string]any{"k": r.IntN(2)}}
		return spelled{jsonText(v), v, v, v}
	}},
}

// evolving is a field that the producers' schemas add, rename and remove.
type evolving struct {
	fieldType
	number int
	// names are its names in Avro and Protobuf, the present one last. JSON has no way to tell of a rename, so it keeps the first.
	names   []string
	column  string // its column's present name; "" while it has none
	removed bool
}

func (f *evolving) name() string { return f.names[len(f.names)-1] }
func (f *evolving) numbered(s string) string {
	return strings.ReplaceAll(s, "#", fmt.Sprint(f.number))
}

// producers write the same rows to the topics json, avro and protobuf, and by SQL to the table model.
type producers struct {
	*server
	random           *rand.Rand
	fields           []*evolving
	avro, protobuf   *schema.Schema
	frames, keyFrame map[string]string
}

var formats = []string{"json", "avro", "protobuf"}

func (p *producers) alter(action string) {
	for _, table := range append([]string{"model"}, formats...) {
		p.exec("ALTER TABLE " + table + " " + action)
	}
}

func (p *producers) add(t fieldType) {
	n := len(p.fields) + 2
	f := &evolving{fieldType: t, number: n, names: []string{fmt.Sprintf([]string{"field_%d", "camelField%d", "FIELD%d"}[p.random.IntN(3)], n)}}
	if p.fields = append(p.fields, f); p.random.IntN(8) > 0 {
		f.column = f.name()
		p.alter("ADD COLUMN " + f.column + " " + f.fieldType.column)
	}
}

func (p *producers) evolve() {
	switch f := p.fields[p.random.IntN(len(p.fields))]; p.random.IntN(5) {
	case 0:
		p.add(fieldTypes[p.random.IntN(len(fieldTypes))])
	case 1:
		f.removed = true
	case 2:
		if f.column != "" {
			p.alter("RENAME COLUMN " + f.column + " TO " + f.column + "x")
			f.column += "x"
		}
	default:
		f.names = append(f.names, f.name()+"R")
	}
}

func (p *producers) publish() {
	avroFields, protobufFields := []string{`{"name":"ID","type":"long"}`}, []string{"int64 ID = 1;"}
	for _, f := range p.fields {
		if f.removed {
			continue
		}
		aliases := f.names[max(len(f.names)-2, 0) : len(f.names)-1] // the name before, and no older one
		avroFields = append(avroFields, fmt.Sprintf(`{"name":%q,"aliases":%s,"type":["null",%s],"default":null}`, f.name(), jsonText(aliases), f.numbered(f.fieldType.avro)))
		protobufFields = append(protobufFields, fmt.Sprintf("%s %s = %d;", f.fieldType.protobuf, f.name(), f.number))
	}
	p.random.Shuffle(len(avroFields), func(i, j int) { avroFields[i], avroFields[j] = avroFields[j], avroFields[i] })
	avroText := `{"type":"record","name":"R","fields":[` + strings.Join(avroFields, ",") + `]}`
	protobufText := `syntax = "proto3"; package google.type; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
		message R { ` + strings.Join(protobufFields, " ") + ` } enum E { ON = 0; OFF = 1; } message Decimal { string value = 1; }
		message Date { int32 year = 1; int32 month = 2; int32 day = 3; } message N { int32 n = 1; bool on = 2; repeated string tags = 3; map<string,int32> by = 4; }`
	p.frames = map[string]string{"avro": p.register("avro-value", schema.Avro, avroText), "protobuf": p.register("protobuf-value", schema.Protobuf, protobufText)}
	var err error
	p.avro, err = schema.Parse(schema.Avro, avroText, nil)
	p.check(err)
	p.protobuf, err = schema.Parse(schema.Protobuf, protobufText, nil)
	p.check(err)
}

// key spells a key in any of the forms that are not binary, whatever the value's format is.
func (p *producers) key(id int64) string {
	return []string{fmt.Sprint(id), fmt.Sprintf(`{"Id": %d}`, id), fmt.Sprintf("Struct{ID=%d}", id),
		p.keyFrame["avro"] + longs(id), p.keyFrame["protobuf"] + string([]byte{8, byte(id)})}[p.random.IntN(5)]
}

// change returns the records of one random upsert or delete, and its SQL.
func (p *producers) change() (records []*kgo.Record, sql string) {
	id := p.random.Int64N(40)
	sql, values := fmt.Sprintf("DELETE FROM model WHERE id = %d;", id), map[string]string{}
	if p.random.IntN(6) > 0 {
		j, a, pb := map[string]any{"ID": id}, map[string]any{"ID": id}, map[string]any{"ID": id}
		columns, literals := []string{"id"}, []string{fmt.Sprint(id)}
		for _, f := range p.fields {
			if f.removed {
				continue
			}
			if a[f.name()], j[f.names[0]] = nil, nil; p.random.IntN(5) == 0 {
				continue
			}
			v := f.random(p.random)
			j[f.names[0]], a[f.name()], pb[f.name()] = v.json, map[string]any{f.numbered(f.branch): v.avro}, v.protobuf
			if f.column != "" {
				columns, literals = append(columns, f.column), append(literals, "'"+v.sql+"'")
			}
		}
		sql += fmt.Sprintf("INSERT INTO model (%s) VALUES (%s);", strings.Join(columns, ","), strings.Join(literals, ","))
		avroBytes, err := avro.Marshal(p.avro.Avro, a)
		p.check(err)
		m := dynamicpb.NewMessage(p.protobuf.File.Messages().Get(0))
		p.check(protojson.Unmarshal([]byte(jsonText(pb)), m))
		protobufBytes, err := proto.Marshal(m)
		p.check(err)
		values = map[string]string{"json": jsonText(j), "avro": p.frames["avro"] + string(avroBytes), "protobuf": p.frames["protobuf"] + string(protobufBytes)}
	}
	for _, format := range formats {
		records = append(records, message(format, p.key(id), values[format]))
	}
	return records, sql
}

func (p *producers) equal(when string) {
	p.t.Helper()
	want := nodetest.Text(p.t, p.conn, "SELECT * FROM model ORDER BY id")
	for _, format := range formats {
		p.expect("SELECT reason FROM "+format+"__rejected", "")
		if got := nodetest.Text(p.t, p.conn, "SELECT * FROM "+format+" ORDER BY id"); got != want || want == "" {
			p.t.Fatalf("%s, table %s has\n%s\nand SQL wrote\n%s", when, format, got, want)
		}
	}
}

// declareAgain drops the tables and declares them over their topics, with the newest names that each format has for its fields.
func (p *producers) declareAgain() {
	for _, format := range formats {
		columns := []string{"id bigint PRIMARY KEY"}
		for _, f := range p.fields {
			if name := f.names[0]; f.column != "" {
				if format != "json" && !f.removed {
					name = f.name()
				}
				columns = append(columns, name+" "+f.fieldType.column)
			}
		}
		p.exec("DROP TABLE "+format, fmt.Sprintf("CREATE TABLE %s (%s) WITH (format = '%[1]s')", format, strings.Join(columns, ", ")))
	}
}

// The same random rows, written as JSON, Avro and Protobuf under evolving schemas and by SQL, give equal tables.
func TestFormatsGiveEqualTables(t *testing.T) {
	seeds := uint64(2)
	if testenv.Conformance() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := &producers{server: start(t), random: rand.New(rand.NewPCG(seed, 27))}
			p.exec("CREATE TABLE model (id bigint PRIMARY KEY)")
			for _, format := range formats {
				p.exec(fmt.Sprintf("CREATE TABLE %s (id bigint PRIMARY KEY) WITH (format = '%[1]s', keep_topic)", format))
			}
			p.keyFrame = map[string]string{"avro": p.register("avro-key", schema.Avro, `{"type":"record","name":"K","fields":[{"name":"ID","type":"long"}]}`),
				"protobuf": p.register("protobuf-key", schema.Protobuf, `syntax = "proto3"; message K { int64 id = 1; }`)}
			for _, i := range p.random.Perm(len(fieldTypes)) {
				p.add(fieldTypes[i])
			}
			for step := range 16 {
				p.publish()
				var records []*kgo.Record
				var sql strings.Builder
				for range 12 {
					some, text := p.change()
					records = slices.Concat(records, some)
					sql.WriteString(text)
				}
				p.send(records...)
				p.exec(sql.String())
				p.equal(fmt.Sprint("after step ", step))
				if step < 15 {
					p.evolve()
				}
			}
			p.declareAgain()
			p.equal("declared again")
		})
	}
}
