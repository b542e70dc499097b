package ingest_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// Earlier releases wrote a tid without quotes, which is not JSON.
func TestCommittedReadsBareTIDs(t *testing.T) {
	rel := &catalog.Relation{Kind: catalog.Table, Key: []int{0}, Columns: []catalog.Column{{Name: "id", Type: row.T(row.Int4)},
		{Name: "s", Type: row.T(row.Text)}, {Name: "t", Type: row.T(row.TID)}}}
	ch, reason := ingest.NewCommitted(rel).Change(record.Record{Key: []byte("1"), Value: []byte(`{"id":1,"s":"\\\":(3,4)","t":(1,2)}`)})
	if reason != "" || ch.Row[1].Str() != `\":(3,4)` || ch.Row[2].Text(row.T(row.TID)) != "(1,2)" {
		t.Errorf("%v, %q", ch.Row, reason)
	}
}

// The header of an earlier release has only the columns that are enums themselves.
func TestCommittedReadsACompositeThatTheHeaderLacks(t *testing.T) {
	level := row.NewEnum(row.Enum{OID: row.EnumOID(1), Name: "level", Labels: []row.Label{{Number: 1, Name: "low"}, {Number: 2, Name: "high"}}}).Type()
	spot := row.CompositeOf(row.CompositeOID(1), "spot", []row.Field{{Name: "l", Type: level}})
	rel := &catalog.Relation{Kind: catalog.Stream, Columns: []catalog.Column{{Name: "l", Type: level}, {Name: "s", Type: spot}}}
	header := record.Header{Key: []byte("miracledb.values"), Value: row.EncodeRow(nil, row.Row{row.NewInt(1), row.Null})}
	ch, reason := ingest.NewCommitted(rel).Change(record.Record{Value: []byte(`{"l":"renamed","s":{"l":"high"}}`), Headers: []record.Header{header}})
	if reason != "" || ch.Row[0].Text(level) != "low" || ch.Row[1].Text(spot) != "(high)" {
		t.Errorf("%v, %q", ch.Row, reason)
	}
}
