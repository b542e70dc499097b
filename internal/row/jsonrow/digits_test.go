package jsonrow

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// A leading tab keeps a record from expectedFields, and a leading space does not.
func TestIntegersOfEveryLengthDecodeAlike(t *testing.T) {
	const letters = "00112233445566778899001122334455667788990123456789/:-.e, }\x7f"
	random := rand.New(rand.NewPCG(1, 3))
	for _, oid := range []row.OID{row.Int2, row.Int4, row.Int8, row.Oid} {
		d := NewDecoder(&row.Schema{Columns: []row.Column{{Name: "n", Type: row.T(oid)}, {Name: "last", Type: row.T(oid)}}}, Options{})
		for range 20_000 {
			number := make([]byte, random.IntN(12))
			for i := range number {
				number[i] = letters[random.IntN(len(letters))]
			}
			shape := []string{`{"n":%s,"last":1}`, `{"n":-%s,"last":1}`, `{"n":1,"last":%s}`, `{"n":1,"last":-%s}`, `{"n":1,"last":-%s`}[random.IntN(5)]
			record := fmt.Sprintf(shape, number)
			if got, want := fmt.Sprint(d.Decode([]byte(" "+record))), fmt.Sprint(d.Decode([]byte("\t"+record))); got != want {
				t.Fatalf("%s gives %s, want %s", record, got, want)
			}
		}
	}
}
