package ingest_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// batchesOf returns the records in batches of the sizes that next returns, every other one compressed.
func batchesOf(t testing.TB, records []record.Record, next func() int) (batches []byte) {
	for offset, turn := 0, 0; offset < len(records); turn++ {
		b := record.Builder{Codec: []record.Codec{record.None, record.LZ4}[turn%2]}
		n := min(next(), len(records)-offset)
		for _, r := range records[offset:][:n] {
			b.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		binary.BigEndian.PutUint64(batch, uint64(offset)) // The checksum leaves out the base offset.
		batches, offset = append(batches, batch...), offset+n
	}
	return batches
}

// describe decodes batches in each way that a relation has, and returns a line for each row and fault.
func describe(t testing.TB, c *ingest.Codec, batches []byte) (lines []string) {
	at := ingest.Place{Partition: 3, Position: log.Position{Sequence: 77}}
	d, err := c.Decode(batches, at)
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range d.Changes {
		lines = append(lines, fmt.Sprintf("row %d %q %q %q", change.Index, change.Key, change.Encoded, row.EncodeRow(nil, change.Row)))
	}
	if c.Relation.Kind == catalog.Stream {
		b := row.NewBuilder(nil, c.Relation.RowSchema())
		faults, err := c.DecodeColumns(b, batches, at)
		if err != nil {
			t.Fatal(err)
		}
		d.Faults = append(d.Faults, faults...)
		for _, r := range row.AppendRecord(nil, b.NewRecord(), b.Schema()) {
			lines = append(lines, fmt.Sprintf("columns %q", row.EncodeRow(nil, r)))
		}
	}
	for _, f := range d.Faults {
		lines = append(lines, fmt.Sprintf("fault %v", f))
	}
	return lines
}

// compareBatches fails unless records mean the same in batches of any size as alone, when no block reads them. It returns the number of rows.
func compareBatches(t testing.TB, random *rand.Rand, format string, records []record.Record) (rows int) {
	for variant := range 5 {
		rel := relation(catalog.Stream, nil, slices.Concat(columns(t), catalog.PlaceColumns))
		rel.Options = map[string]string{"format": format}
		rel.Columns[2].Const, rel.Columns[9].Const, rel.Columns[20].Const = new("7"), new("none"), new("[1]")
		switch variant {
		case 1:
			rel.Columns[9].NotNull = true
		case 2:
			rel.Columns[17].Default = "now()"
		case 3:
			rel.Columns[10].Options = map[string]string{"header": "trace"}
		case 4:
			rel.Kind, rel.Key, rel.Columns = catalog.Table, []int{0}, rel.Columns[:len(texts)]
		}
		c, err := ingest.New(rel, nil, writers{})
		if err != nil {
			t.Fatal(err)
		}
		want := describe(t, c, batchesOf(t, records, func() int { return 1 }))
		got := describe(t, c, batchesOf(t, records, func() int { return 1 + random.IntN(200) }))
		got, want = append(got, "the end"), append(want, "the end")
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("%s, variant %d:\n got %.900s\nwant %.900s", format, variant, got[i], want[i])
			}
			if strings.HasPrefix(got[i], "row") {
				rows++
			}
		}
	}
	return rows
}

func TestBlocksChangeNoRowOrFault(t *testing.T) {
	random, cs := rand.New(rand.NewPCG(1, 2)), columns(t)
	all := samples(t, cs)
	for format, value := range map[string]func() string{
		"json": func() string {
			var fields []string
			for i, c := range cs {
				if random.IntN(8) > 0 {
					fields = append(fields, fmt.Sprintf("%q:%s", c.Name, jsonrow.AppendValue(nil, c.Type, all[random.IntN(len(all))][i])))
				}
			}
			return "{" + strings.Join(fields, ",") + "}"
		},
		"avro": func() string {
			return string(schema.AppendFrame(nil, 1)) + longs(random.Int64N(1000)) + []string{"\x00", "\x02\x04é"}[random.IntN(2)] + "\x00"
		},
		"protobuf": func() string {
			return string(schema.AppendFrame(nil, 2)) + []string{"\x00\x08\x05\x12\x01x", "\x00\x08\x06\x18\x01\x18\x02", "\x00", "\x04\x00\x00\x0a\x01y"}[random.IntN(4)]
		},
	} {
		random = rand.New(rand.NewPCG(1, 2))
		records := make([]record.Record, 600)
		for i := range records {
			r := record.Record{Timestamp: int64(i), Value: []byte(value())}
			switch random.IntN(40) {
			case 0:
				r.Key, r.Value = []byte("5"), nil
			case 1:
				r.Value[random.IntN(len(r.Value))]++
			case 2:
				r.Timestamp = -1
			case 3:
				r.Headers = []record.Header{{Key: []byte(log.RejectedHeader), Value: []byte("no")}}
			case 4:
				r.Value = append(r.Value, strings.Repeat(" ", 20_000*random.IntN(5))...)
			case 5, 6, 7:
				r.Headers = []record.Header{{Key: []byte("trace"), Value: fmt.Append(nil, i)}}
			}
			records[i] = r
		}
		if rows := compareBatches(t, random, format, records); rows < 3*len(records) {
			t.Errorf("%s: only %d rows", format, rows)
		}
	}
}

// Records give the same rows and faults wherever their batches and blocks end. A newline separates their values.
func FuzzBatchBoundaries(f *testing.F) {
	f.Add(uint64(1), `{"c0":1,"c9":"a"}`+"\n"+`{"c0":2,"c4":1.5,"c16":"2001-01-01 00:00:00"}`+"\n"+`{"c0":"x"}`+"\n"+`{"c20":{"a":1}}`)
	f.Add(uint64(2), strings.Repeat("\x00\x00\x00\x00\x01\x02\x02\x02x\x00\n\x00\x00\x00\x00\x02\x00\x08\x05\x12\x01x\n", 3))
	f.Fuzz(func(t *testing.T, seed uint64, values string) {
		var records []record.Record
		for value := range strings.SplitSeq(values, "\n") {
			records = append(records, record.Record{Value: []byte(value)})
		}
		for _, format := range []string{"json", "avro", "protobuf"} {
			compareBatches(t, rand.New(rand.NewPCG(seed, 0)), format, records)
		}
	})
}
