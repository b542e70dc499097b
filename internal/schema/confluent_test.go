package schema

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/type/datetime"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	proto3 = `syntax = "proto3"; package p; `
	// withMap and withEntry declare the same types, as a person and as Confluent's Java serializer write them.
	withMap   = proto3 + `message Order { message Paid { int32 a = 1; } map<string, string> tags = 1; message Refunded { int32 b = 1; } }`
	withEntry = proto3 + `message Order { repeated .p.Order.TagsEntry tags = 1; message Paid { int32 a = 1; }
		message TagsEntry { option map_entry = true; string key = 1; string value = 2; } message Refunded { int32 b = 1; } }`
)

func nested(s *Schema) (names string) {
	for i := range int32(3) {
		if m, err := s.Message([]int32{0, i}); err == nil && !m.IsMapEntry() {
			names += fmt.Sprint(i, m.Name())
		}
	}
	return names
}

// Message indexes count what the schema was sent with, and mean the same in each form in which it is handed out.
func TestMessageIndexes(t *testing.T) {
	must := func(text string, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	released, err := ParseReleased(Protobuf, withMap, nil)
	normal, err2 := parse(t, Protobuf, withEntry).Normal()
	if err != nil || err2 != nil || nested(released) != "0Paid2Refunded" {
		t.Fatal(err, err2, nested(released))
	}
	for text, want := range map[string]string{withMap: "0Paid1Refunded", withEntry: "0Paid2Refunded", normal.Text: "0Paid1Refunded", must(released.Serialized()): "0Paid2Refunded"} {
		s := parse(t, Protobuf, text)
		descriptor := parse(t, Protobuf, must(s.Serialized()))
		for _, form := range []*Schema{s, descriptor, parse(t, Protobuf, must(descriptor.Source()))} {
			if got := nested(form); got != want || !form.Same(s, false) || !form.File.Messages().Get(0).Fields().Get(0).IsMap() {
				t.Errorf("%s\nas\n%s\nhas %s, want %s and the same identity", text, form.Text, got, want)
			}
		}
	}
}

func TestAcceptedAndRefused(t *testing.T) {
	field := func(text string) string { return `{"type":"record","name":"R","fields":[{"name":"a",` + text + `}]}` }
	for text, ok := range map[string]bool{
		field(`"type":["string","null"],"default":null`):                      true,
		field(`"type":["R","null"],"default":null`):                           true,
		field(`"type":{"type":"array","items":["null","int"]},"default":[1]`): true,
		field(`"type":"double","default":"NaN"`):                              true,
		field(`"type":"int","aliases":["a b"]`):                               true,
		field(`"type":["string","null"],"default":1`):                         false,
		field(`"type":"double","default":"x"`):                                false,
		field(`"type":"int","default":null`):                                  false,

		`{"type":"record","name":"Key","namespace":"my-server.public.t","fields":[{"name":"next","type":["null","my-server.public.t.Key"]}]}`: true,
		`{"type":"record","name":"Größe","fields":[{"name":"maß","type":{"type":"enum","name":"E","symbols":["groß"]}}]}`:                     true,
		`{"type":"record","name":"a-b","fields":[]}`:                                          false,
		`{"type":"record","name":"R","fields":[{"name":"1a","type":"int"}]}`:                  false,
		field(`"type":{"type":"array","items":{"type":"enum","name":"E","symbols":["a b"]}}`): false,

		proto3 + `message M { int32 a = 1 [(confluent.field_meta) = {params: [{key: "connect.type", value: "int16"}]}]; }`: true,

		proto3 + `import "google/type/date.proto"; import "google/type/color.proto"; message M { google.type.Date d = 1; }`: true,
		proto3 + `import "confluent/meta.proto"; import "confluent/type/decimal.proto"; message M { confluent.type.Decimal d = 1 [(confluent.field_meta) = {
			params: [{key: "scale", value: "2"}]}]; repeated .p.M.TEntry t = 2; message TEntry { option map_entry = true; string key = 1; M value = 2; } }`: true,
		proto3 + `import "google/type/none.proto"; message M {}`:                                                    false,
		proto3 + `message M { repeated TEntry t = 1; message TEntry { option map_entry = true; string key = 1; } }`: false,
		proto3 + `message M { int32 a = 1; int32 b = 1; message E { option map_entry = false; } }`:                  false,
	} {
		typ := Avro
		if strings.HasPrefix(text, proto3) {
			typ = Protobuf
		}
		s, err := Parse(typ, text, nil)
		if _, before := ParseReleased(typ, text, nil); (err == nil) != ok || before == nil {
			t.Errorf("%s: %v; as released: %v", text, err, before)
		} else if ok && typ == Protobuf {
			serialized, _ := s.Serialized()
			source, err := parse(t, typ, serialized).Source()
			if err != nil || !parse(t, typ, source).Same(s, false) {
				t.Errorf("%s became %s: %v", text, source, err)
			}
		}
	}
}

func TestIdentity(t *testing.T) {
	const file = `{"namespace":"x","name":"R","type":"record","doc":"d","fields":[{"type":{"type":"int"},"name":"a","order":"ascending"},
		{"name":"e","type":{"type":"array","items":{"name":"E","namespace":"x","type":"enum","symbols":["A"],"aliases":["x.G","F"]}}},{"name":"f","type":"x.E"}]}`
	const java = `{"type":"record","name":"R","namespace":"x","doc":"d","fields":[{"name":"a","type":"int"},
		{"name":"e","type":{"type":"array","items":{"type":"enum","name":"E","symbols":["A"],"aliases":["F","G"]}}},{"name":"f","type":"E"}]}`
	for _, c := range []struct {
		typ              Type
		a, b             string
		same, normalized bool
	}{
		{Avro, file, java, true, true},
		{Avro, file, strings.Replace(java, `"d"`, `"other"`, 1), false, false},
		{Avro, file, strings.Replace(java, `"type":"int"`, `"type":"int","default":0`, 1), false, false},
		{Avro, file, strings.Replace(java, `["A"]`, `["A","B"]`, 1), false, false},
		{JSON, `{"type":"string","title":"t"}`, `{"title":"t","type":"string"}`, false, true},
		{Protobuf, proto3 + `message M { M a = 1; }`, proto3 + "// note\nmessage M{.p.M a=1;}", true, true},
		{Protobuf, proto3 + `message M { optional M a = 1; optional M b = 2; }`, proto3 + `message M { optional M b = 2; optional M a = 1; }`, false, true},
		{Protobuf, proto3 + `message M {} message N {}`, proto3 + `message N {} message M {}`, false, false},
		{Protobuf, withMap, withEntry, false, false},
		{Protobuf, proto3 + `message M { oneof o { M a = 1; } M b = 2; }`, proto3 + `message M { M b = 2; oneof o { M a = 1; } }`, true, true},
		{Protobuf, proto3 + `message M { map<string, M> byName = 1; }`,
			proto3 + `message M { repeated byNameEntry byName = 1; message byNameEntry { option map_entry = true; string key = 1; M value = 2; } }`, true, true},
	} {
		a, b := parse(t, c.typ, c.a), parse(t, c.typ, c.b)
		if a.Same(b, false) != c.same || a.Same(b, true) != c.normalized || (a.Fingerprint() == b.Fingerprint()) != c.same {
			t.Errorf("%s\n%s\nsame: %v, normalized: %v", c.a, c.b, a.Same(b, false), a.Same(b, true))
		}
	}
	const part = `{"type":"fixed","name":"y.F","size":1}`
	user := func(typ string) string {
		return `{"type":"record","name":"R","fields":[{"name":"a","type":` + typ + `}]}`
	}
	if !parse(t, Avro, user(`"y.F"`), Import{"y.F", parse(t, Avro, part)}).Same(parse(t, Avro, user(part)), false) {
		t.Error("a reference that is written out makes another schema")
	}
}

func TestCompatibilityAsConfluent(t *testing.T) {
	message := func(fields string) *Schema {
		return parse(t, Protobuf, proto3+`enum E { Z = 0; } enum F { Y = 0; } message M { `+fields+` }`)
	}
	importing := func(typ string) *Schema {
		part := parse(t, Protobuf, proto3+`message Part { Part next = 1; Inner i = 2; } message Inner { `+typ+` a = 1; }`)
		return parse(t, Protobuf, proto3+`import "part.proto"; message M { map<int32, Part> p = 1; }`, Import{"part.proto", part})
	}
	referring := func(typ string) *Schema {
		part := parse(t, JSON, `{"definitions":{"v":{"$ref":"#/definitions/w"},"w":{"type":"`+typ+`"}}}`)
		return parse(t, JSON, `{"$id":"https://example.com/a/order.json","properties":{"a":{"$ref":"../part.json#/definitions/v"}}}`, Import{"../part.json", part})
	}
	record := func(fields string) *Schema {
		return parse(t, Avro, `{"type":"record","name":"R","fields":[`+fields+`]}`)
	}
	for i, c := range []struct {
		old, now *Schema
		ok       bool
	}{
		{message(`map<string, string> tags = 1;`), message(``), true},
		{message(`map<string, string> tags = 1;`), message(`map<string, string> labels = 1;`), true},
		{message(`map<string, string> tags = 1;`), message(`map<string, int32> tags = 1;`), false},
		{message(`int32 a = 1;`), message(`E a = 1;`), true},
		{message(`E a = 1;`), message(`F a = 1;`), true},
		{importing("int32"), importing("int64"), true},
		{importing("int32"), importing("string"), false},
		{referring("integer"), referring("number"), true},
		{referring("integer"), referring("string"), false},
		{record(``), record(`{"name":"a","type":["string","null"],"default":null}`), true},
		{record(``), record(`{"name":"a","type":["string","null"],"default":null},{"name":"b","type":"int"}`), false},
	} {
		if faults, err := Follow(t.Context(), MaxSteps, Backward, c.now, []*Schema{c.old}); (len(faults) == 0) != c.ok || err != nil {
			t.Errorf("case %d: %v %v", i, faults, err)
		}
	}
}

// With skip.known.types off, Python registers each import as a descriptor without JSON names, Protobuf's own files too.
func TestDescriptorsAsReferences(t *testing.T) {
	var register func(file protoreflect.FileDescriptor) Import
	register = func(file protoreflect.FileDescriptor) Import {
		var imports []Import
		for i := range file.Imports().Len() {
			imports = append(imports, register(file.Imports().Get(i).FileDescriptor))
		}
		d := protodesc.ToFileDescriptorProto(file)
		eachField(d, func(f *descriptorpb.FieldDescriptorProto) { f.JsonName = nil })
		b, _ := proto.Marshal(d)
		return Import{file.Path(), parse(t, Protobuf, base64.StdEncoding.EncodeToString(b), imports...)}
	}
	imports := []Import{register(datetime.File_google_type_datetime_proto), register(descriptorpb.File_google_protobuf_descriptor_proto)}
	text := parse(t, Protobuf, proto3+`import "google/type/datetime.proto"; import "confluent/meta.proto";
		message M { google.type.DateTime at = 1 [(confluent.field_meta) = {doc: "d"}]; }`, imports...)
	serialized, err := text.Serialized()
	if err != nil || !parse(t, Protobuf, serialized, imports...).Same(text, false) {
		t.Errorf("as a descriptor it is another schema: %v", err)
	}
}
