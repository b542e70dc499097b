package exec

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
)

// A rowSet on disk agrees with a map, stays within its memory, and gives back all that it took.
func TestRowSetOnDisk(t *testing.T) {
	space, err := spill.Open(spill.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	s := &shared{ctx: t.Context(), budget: 8 << 10, spill: Spill{Space: space}}
	set, model := newRowSet(s, []row.Type{row.T(row.Int8)}), map[int64]bool{}
	random := rand.New(rand.NewPCG(1, 0))
	for range 40_000 {
		n := random.Int64N(30_000)
		r := row.Row{row.NewInt(n)}
		if has, err := set.has(r); err != nil || has != model[n] {
			t.Fatalf("has(%d) = %v, %v", n, has, err)
		}
		model[n] = true
		if err := set.add(r); err != nil || set.rows.count != len(model) {
			t.Fatalf("%d rows, want %d: %v", set.rows.count, len(model), err)
		}
	}
	if pages := len(set.rows.disk.pages); s.spillable > 2*s.budget || pages > leastPages {
		t.Errorf("%d bytes and %d pages are in memory", s.spillable, pages)
	}
	if set.close(); s.spillable != 0 || len(s.temporaries) != 0 || space.Bytes() != 0 {
		t.Errorf("%d bytes of memory and %d bytes in %d files are left", s.spillable, space.Bytes(), len(s.temporaries))
	}
}

// The least that a query holds before it spills must not add up to a multiple of the pool.
func TestManyQueriesSpillEarly(t *testing.T) {
	space, err := spill.Open(spill.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	const queries = 100
	pool := &limit.Pool{Size: 16 * limit.MiB}
	var growing []*reservation
	for range queries {
		s := &shared{budget: int64(pool.Size), spill: Spill{Space: space}, account: limit.Account{Pool: pool}}
		growing = append(growing, &reservation{s: s})
	}
	total := limit.Bytes(0)
	for len(growing) > 0 {
		growing = slices.DeleteFunc(growing, func(r *reservation) bool {
			r.grow(4 << 10)
			total += 4 << 10
			return r.full()
		})
	}
	if total > 2*pool.Size {
		t.Errorf("%d queries hold %v before they spill", queries, total)
	}
}

// A sort that has spilled has the order of one in memory, for each direction and place of NULL.
func TestSortKeysHaveTheOrderOfValues(t *testing.T) {
	number, list := row.NewInt, func(values ...row.Value) row.Value { return row.NewList(values) }
	arrays := []row.Value{row.Null, list(), list(number(1)), list(number(1), number(2)), list(number(1), row.Null), list(number(2)),
		list(list(number(1), number(2))), list(list(number(1)), list(number(2))), list(list(list(number(1)))), list(number(1), number(2), number(0))}
	for typ, values := range map[row.Type][]row.Value{
		row.T(row.Int8).Array(): arrays,
		row.T(row.Text):         {row.Null, row.NewText(""), row.NewText("a"), row.NewText("a "), row.NewText("ab"), row.NewText("\xff")},
		row.T(row.Float8):       {row.Null, row.NewFloat(math.NaN()), row.NewFloat(math.Inf(-1)), row.NewFloat(0), row.NewFloat(math.Copysign(0, -1))},
	} {
		for flags := range 4 {
			keys := ascending(typ, row.T(row.Int8))
			keys.desc[0], keys.nullsFirst[0] = flags&1 != 0, flags&2 != 0
			for i, a := range values {
				for j, b := range values {
					x, y := row.Row{a, number(int64(i % 2))}, row.Row{b, number(int64(j % 3))}
					if got, want := bytes.Compare(keys.appendKey(nil, x), keys.appendKey(nil, y)), keys.compare(x, y); got != want {
						t.Errorf("flags %d: the keys of %v and %v compare as %d, want %d", flags, x, y, got, want)
					}
				}
			}
		}
	}
}
