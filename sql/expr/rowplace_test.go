package expr

import (
	"strconv"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// DuckDB's postgres extension reads a ctid's block and offset as signed numbers, and sends them back to update the row.
func TestRowPlacesFitSignedNumbers(t *testing.T) {
	seen := map[int64]bool{}
	for n := int64(-100); n < 70_000; n++ {
		for _, key := range []row.Value{row.NewInt(n), row.NewText(strconv.FormatInt(n, 10))} {
			place, err := rowPlace(&Ctx{}, []row.Value{key})
			if p := place.Int(); err != nil || int32(p>>16) < 0 || int16(p) <= 0 || seen[p] {
				t.Fatalf("key %d has the ctid %s: %v", n, place.Text(row.T(row.TID)), err)
			}
			seen[place.Int()] = true
		}
	}
}

func TestOnlyHashedRowPlacesHaveALimit(t *testing.T) {
	const most = 100
	ctx := &Ctx{MaxValue: most * placeBytes, Places: new(RowPlaces).ForStatement()}
	for n := range int64(2 * most) {
		if _, err := rowPlace(ctx, []row.Value{row.NewInt(n)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := rowPlace(ctx, []row.Value{row.NewInt(-1)}); err == nil {
		t.Error("a hashed ctid was computed that could not be compared with the earlier ones")
	}
}
