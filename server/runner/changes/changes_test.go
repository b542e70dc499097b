package changes

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/sql/ivm"
)

var schema = &row.Schema{Columns: []row.Column{{Name: "n", Type: row.T(row.Int8)}, {Name: "s", Type: row.T(row.Text)}, {Name: "b", Type: row.T(row.Bool)}}}

func describe(d delta.Delta) (rows []string) {
	for i := range d.Len() {
		rows = append(rows, fmt.Sprintf("%x*%d", row.EncodeRow(nil, row.RowAt(d.Rows, i, schema, nil)), d.Weight(i)))
	}
	return rows
}

// Any range gives the rows that were added, in their order, wherever the budget has put them. Trimmed chunks free their memory and files.
func TestRangesInMemoryAndOnDisk(t *testing.T) {
	for _, budget := range []int64{0, 20_000, 1 << 30} {
		space, err := spill.Open(spill.Options{FS: vfs.NewMem(), Dir: "spill"})
		if err != nil {
			t.Fatal(err)
		}
		r, b := rand.New(rand.NewPCG(1, 2)), New(Options{Memory: budget, Spill: space, Retry: func(write func() error) error { return write() }})
		added := [][]string{nil}
		for tick := schedule.Tick(1); tick <= 40; tick++ {
			added = append(added, nil)
			for range r.IntN(3) {
				rows, d := row.NewBuilder(nil, schema), delta.Delta{Relation: 7}
				for i, weighted := 0, r.IntN(2) == 0; i < 20; i++ {
					rows.AppendRow(row.Row{row.NewInt(r.Int64()), []row.Value{row.Null, row.NewText(strings.Repeat("x", r.IntN(99)))}[r.IntN(2)], row.NewBool(i%3 == 0)})
					if weighted {
						d.Weights = append(d.Weights, r.Int64N(5)-2)
					}
				}
				if d.Rows = rows.NewRecord(); r.IntN(2) == 0 { // a slice has an offset in its buffers
					d.Rows, d.Weights = d.Rows.NewSlice(3, 20), d.Weights[min(3, len(d.Weights)):]
				}
				added[tick] = append(added[tick], describe(d)...)
				if err := b.Add(7, Chunk{Tick: tick}, Deltas{7: d}); err != nil {
					t.Fatal(err)
				}
			}
		}
		memory, disk, _ := b.Usage()
		if disk > 0 != (budget < 1<<30) || memory > 2*budget+80*chunkOverhead+4000 {
			t.Errorf("a budget of %d takes %d bytes of memory and %d of disk", budget, memory, disk)
		}
		for from := schedule.Tick(0); from < 40; from++ {
			to, got := from+1+schedule.Tick(r.IntN(int(40-from))), []string(nil)
			if chunks := b.Range(7, from, to); len(chunks) > 0 {
				j, err := b.Join(chunks)
				if err != nil {
					t.Fatal(err)
				}
				got = describe(j.Deltas[7])
			}
			if want := slices.Concat(added[from+1 : to+1]...); !slices.Equal(got, want) || b.CountRows(7, from, to) != len(want) {
				t.Fatalf("budget %d: (%d,%d] has\n%v, want\n%v", budget, from, to, got, want)
			}
			b.Trim(func(delta.RelationID) schedule.Tick { return from + 1 })
		}
		b.RemoveFiles()
		if memory, disk, _ := b.Usage(); memory != 0 || disk != 0 || space.Bytes() != 0 {
			t.Errorf("budget %d: %d bytes of memory and %d of disk remain", budget, memory, space.Bytes())
		}
	}
}

func TestArrivalsOfJoinedTicks(t *testing.T) {
	got := JoinArrivals([]*Chunk{
		{Arrivals: []ivm.Append{{Relation: 1, End: 2}, {Relation: 2, End: 5}, {Relation: 1, End: 3}, {Relation: 1, Txn: ivm.TxnCommits}}},
		{Arrivals: []ivm.Append{{Relation: 2, End: 1}}},
		{Arrivals: []ivm.Append{{Relation: 1, End: 4}, {Relation: 2, End: 1}}},
	})
	var ends []int
	for _, a := range got {
		ends = append(ends, a.End)
	}
	if want := []int{2, 5, 3, 0, 6, 7, 7}; !slices.Equal(ends, want) {
		t.Errorf("the appends end at %v, want %v", ends, want)
	}
}

// One such chunk in memory would count as a full Buffer, for which all views wait.
func TestHugeChunkGoesToDisk(t *testing.T) {
	space, err := spill.Open(spill.Options{Dir: filepath.Join(t.TempDir(), "spill")})
	if err != nil {
		t.Fatal(err)
	}
	b := New(Options{Memory: 1 << 20, Spill: space, Retry: func(write func() error) error { return write() }})
	defer b.Close()
	rows, text := row.NewBuilder(nil, schema), row.NewText(strings.Repeat("x", 1<<20))
	for range 130 {
		rows.AppendRow(row.Row{row.NewInt(1), text, row.NewBool(true)})
	}
	if err := b.Add(7, Chunk{Tick: 1}, Deltas{7: {Relation: 7, Rows: rows.NewRecord()}}); err != nil {
		t.Fatal(err)
	}
	if memory, disk, _ := b.Usage(); memory > 1<<20 || disk == 0 {
		t.Errorf("%d bytes are in memory, and %d on disk", memory, disk)
	}
}
