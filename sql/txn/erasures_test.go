package txn

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestRollbackAllowsNewRowsAgain(t *testing.T) {
	stream := &catalog.Relation{ID: 7, Kind: catalog.Stream, Columns: []catalog.Column{{Type: row.T(row.Int8)}}}
	tx := New(Options{}).Begin(ReadCommitted)
	if err := tx.Write(Change{Relation: stream, New: row.Row{row.NewInt(1)}}); err != nil {
		t.Fatal(err)
	}
	refusal := errors.New("refused")
	tx.Savepoint("before")
	tx.ForbidNewRows(stream.ID, refusal)
	tx.Savepoint("after")
	expect := func(savepoint string, want error) {
		t.Helper()
		if err := tx.RollbackTo(savepoint); err != nil {
			t.Fatal(err)
		}
		if err := tx.checkForbidden(); !errors.Is(err, want) {
			t.Errorf("at %s: %v, want %v", savepoint, err, want)
		}
	}
	expect("after", refusal)
	expect("before", nil)
}
