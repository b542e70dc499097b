package row

import (
	"bytes"
	"encoding/json"
	"testing"
)

// Circuits keep records as their stored text, so every sample of every type must come back from it, also inside arrays and other records.
func TestRecordsSurviveTheirStoredText(t *testing.T) {
	for _, d := range Descriptors() {
		for _, sample := range d.Samples {
			field := T(d.OID)
			v, err := ParseText(field, sample)
			if err != nil {
				t.Fatal(field, sample, err)
			}
			inner := RecordOf([]Field{{Name: "a", Type: field}, {Name: "b", Type: field}})
			typ := RecordOf([]Field{{Name: "rows", Type: inner.Array()}, {Name: "one", Type: field}})
			record := NewRecord([]Value{NewList([]Value{NewRecord([]Value{v, Null}), Null}), v})
			back, err := ParseStored(typ, record.StoredText(typ))
			if err != nil || back.Text(typ) != record.Text(typ) || !bytes.Equal(AppendKey(nil, typ, back, false), AppendKey(nil, typ, record, false)) {
				t.Errorf("%s: %s came back as %s, %v", field, record.Text(typ), back.Text(typ), err)
			}
		}
	}
}

// The stored text is in the checkpoints of released tiers.
func TestStoredTextOfARecord(t *testing.T) {
	typ := RecordOf([]Field{{Type: T(TimestampTZ)}, {Type: T(TID)}, {Type: T(Float4)}, {Type: T(TimestampTZ).Array()}})
	v := NewRecord([]Value{NewTimestamp(0), NewInt(1<<16 | 2), NewFloat(float64(float32(1.1))), NewList([]Value{NewTimestamp(0)})})
	if got, want := v.StoredText(typ), `("1970-01-01 00:00:00",65538,1.100000023841858,"{""1970-01-01 00:00:00""}")`; got != want {
		t.Errorf("stored as %s, want %s", got, want)
	}
	if got, want := v.Text(typ), `("1970-01-01 00:00:00+00","(1,2)",1.1,"{""1970-01-01 00:00:00+00""}")`; got != want {
		t.Errorf("shown as %s, want %s", got, want)
	}
}

func TestOwnFieldsSurviveTheRowCodec(t *testing.T) {
	typ := RecordOf([]Field{{Name: "place", Type: T(TID)}})
	encoded := EncodeRow(nil, Row{WithOwnFields(typ, NewRecord([]Value{NewInt(1)})), NewInt(7)})
	r, _, err := DecodeRow(encoded, nil, nil)
	if err != nil || r[0].Text(T(Record)) != `("(0,1)")` || r[0].Text(typ) != `("(0,1)")` {
		t.Fatal(r, err)
	}
	if r, _, err = DecodeRow(encoded, nil, []int{1}); err != nil || r[1].Int() != 7 {
		t.Errorf("behind a skipped record: %v, %v", r, err)
	}
}

func TestTypeInJSON(t *testing.T) {
	inner := RelationRecordOf([]Field{{Name: "name", Type: T(Text), Collation: "C"}})
	for _, typ := range []Type{T(Int4), NumericType(5, 2), RecordOf(nil), inner, RecordOf([]Field{{Name: "r", Type: inner.Array()}}).Array()} {
		var back Type
		text, err := json.Marshal(typ)
		if err != nil || json.Unmarshal(text, &back) != nil || back != typ {
			t.Errorf("%s came back as %v, %v", text, back, err)
		}
	}
	// An earlier release stored arrays of records as texts, without their fields.
	var released Type
	if err := json.Unmarshal([]byte(`{"OID":2287,"Mod":0}`), &released); err != nil || released.Element().OID != 0 || released.Open() {
		t.Errorf("a released column is %v, %v", released, err)
	}
	if v := fromString(released, `{"(1,a)"}`); v.Text(released) != `{"(1,a)"}` {
		t.Errorf("its value is %s", v.Text(released))
	}
}
