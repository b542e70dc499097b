package jsonrow

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// A leading tab keeps a record from the short way, and a leading space does not.
func TestShortWayEqualsGeneralWay(t *testing.T) {
	schema := &row.Schema{}
	for i, oid := range []row.OID{row.Int2, row.Text, row.Float8, row.TimestampTZ, row.JSONB, row.Int8} {
		schema.Columns = append(schema.Columns, row.Column{Name: "abcdef"[i : i+1], Type: row.T(oid)})
	}
	short, general, random := NewDecoder(schema, Options{}), NewDecoder(schema, Options{}), rand.New(rand.NewPCG(1, 2))
	const letters = "abf\"\\ ,:{}-09.e\x1f\x80\xff"
	for range 50_000 {
		record := []byte(`{"a":-3276,"b":"some, text}","c":1.5, "d": "2020-02-29T10:00:00+02","e":"x","f":12}`)
		for n := random.IntN(3); n > 0; n-- {
			at := random.IntN(len(record))
			record = slices.Replace(record, at, at+random.IntN(2), []byte(letters[random.IntN(len(letters)):][:random.IntN(2)])...)
		}
		record = record[:min(len(record), random.IntN(10*len(record)))]
		got, want := fmt.Sprint(short.Decode(append([]byte(" "), record...))), fmt.Sprint(general.Decode(append([]byte("\t"), record...)))
		if got != want {
			t.Fatalf("%q gives %s, want %s", record, got, want)
		}
	}
}
