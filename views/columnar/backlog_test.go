package columnar

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/limit"
)

// editing converts the changes of a made-up history into Edits, and counts the rows that the store decodes.
type editing struct {
	empty   arrow.Record
	decoded int
}

func (e *editing) decode(rows [][]byte) (arrow.Record, error) {
	keys, values := make([]string, len(rows)), make([]int64, len(rows))
	for i, r := range rows {
		keys[i], values[i] = string(r[8:]), int64(binary.BigEndian.Uint64(r))
	}
	e.decoded += len(rows)
	return record(keys, values), nil
}

func (e *editing) change(edits ...Edit) RelationChange {
	return RelationChange{Relation: keyed, Rows: e.empty, Keys: [][]byte{}, Edits: slices.Values(edits), Decode: e.decode}
}

func editOf(key []byte, value int64) Edit {
	return Edit{Key: key, Row: append(binary.BigEndian.AppendUint64(nil, uint64(value)), key...)}
}

// Each snapshot has the rows of its own Position, however late it is read, and whatever was fed or flushed meanwhile.
func TestEditsEqualRows(t *testing.T) {
	for seed := range uint64(4) {
		random, e := rand.New(rand.NewPCG(seed, 9)), &editing{empty: record(nil, nil)}
		h, s := history(random, 150), openStore(t, Options{SmallRows: 1, RelationTail: 256 * limit.KiB})
		var readers sync.WaitGroup
		var held []*Snapshot
		for seq := 1; seq < len(h); seq++ {
			if n := len(h[seq].changes); n > 0 && random.IntN(10) > 0 {
				c := &h[seq].changes[n-1]
				var edits []Edit
				for _, key := range c.Deletes {
					edits = append(edits, Edit{Key: key})
				}
				for i, key := range c.Keys {
					edits = append(edits, editOf(key, c.Rows.Column(1).(*array.Int64).Value(i)))
				}
				*c = e.change(edits...)
			}
			mustApply(t, s, seq, h)
			if random.IntN(3) == 0 {
				snap, _ := s.Snapshot()
				held = slices.Insert(held, random.IntN(len(held)+1), snap)
			}
			if random.IntN(8) == 0 {
				readers.Go(func() { _ = s.Flush() })
			}
			for ; len(held) > 3 || len(held) > 0 && seq == len(h)-1; held = held[1:] {
				checkSnapshot(t, held[0], h)
				_ = held[0].Close()
			}
		}
		readers.Wait()
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		checkFiles(t, s.fs, s)
		_ = s.Close()
	}
}

func TestEditsAreDecodedWhenRead(t *testing.T) {
	s, e := openStore(t, Options{}), &editing{empty: record(nil, nil)}
	defer s.Close()
	for seq := range uint64(100) {
		if err := s.Apply(at(seq+1), e.change(editOf([]byte("hot"), int64(seq)))); err != nil || e.decoded > 0 {
			t.Fatalf("%d rows were decoded for nobody (%v)", e.decoded, err)
		}
	}
	snap, _ := s.Snapshot()
	defer snap.Close()
	if _, values := rowsOf(t, snap, keyed); !slices.Equal(values, []int64{99}) || e.decoded != 1 {
		t.Errorf("values %v from %d decoded rows", values, e.decoded)
	}
}

// Updates find their rows among many segments, without searching those in turn if the locator has room.
func TestLocatorFindsRows(t *testing.T) {
	for _, room := range []limit.Bytes{limit.MiB, 8 * limit.KiB, 1} {
		s, e := openStore(t, Options{SmallRows: 1, Locators: room}), &editing{empty: record(nil, nil)}
		random, model := rand.New(rand.NewPCG(2, 2)), map[string]int64{}
		for seq := range 90 {
			var edits []Edit
			for i := range 200 {
				edit := editOf(fmt.Append(nil, 200*seq+i), int64(seq))
				if edit.New = true; seq >= 30 && i%4 > 0 {
					edit = editOf(fmt.Append(nil, random.IntN(200*seq)), int64(seq))
				}
				edits, model[string(edit.Key)] = append(edits, edit), int64(seq)
			}
			if err := cmp.Or(s.Apply(at(uint64(seq+1)), e.change(edits...)), s.Flush()); err != nil {
				t.Fatal(err)
			}
			if slots := len(s.apply.relations[keyed].locator.slots); 4*slots > int(room) || seq < 30 && slots > 0 {
				t.Fatalf("%d slots in %v after %d ticks", slots, room, seq)
			}
		}
		if r := s.apply.relations[keyed]; room == limit.MiB && (len(r.segments) < 15 || len(r.locator.unindexed) > 2) {
			t.Errorf("%d of %d segments are searched in turn", len(r.locator.unindexed), len(r.segments))
		}
		snap, _ := s.Snapshot()
		keys, values := rowsOf(t, snap, keyed)
		if len(keys) != len(model) || !slices.EqualFunc(keys, values, func(k string, v int64) bool { return model[k] == v }) {
			t.Errorf("with %v: %d rows, want %d, or wrong values", room, len(keys), len(model))
		}
		_, _ = snap.Close(), s.Close()
	}
}

func TestLivingRowsOfEveryType(t *testing.T) {
	random := rand.New(rand.NewPCG(4, 4))
	for round := range 20 {
		rec, kept := randomRecord(random, everyType, 90).NewSlice(int64(round), 85), []arrow.Record{}
		var dead deadRows
		for row := range int64(200) {
			if random.IntN(24) <= round {
				dead.add(uint32(row))
			} else if i := row - 50; i >= 0 && i < rec.NumRows() {
				kept = append(kept, rec.NewSlice(i, i+1))
			}
		}
		got, err1 := dropDeadRows(rec, 50, dead.rows)
		want, err2 := concatenate(everyType, kept)
		if err1 != nil || err2 != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("round %d: %v, want %v (%v, %v)", round, got, want, err1, err2)
		}
	}
}
