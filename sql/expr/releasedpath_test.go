package expr

import (
	"math"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// A replay checks the records of an earlier release with that release's functions.
func TestDefinitionsKeepTheFunctionsOfTheirVersion(t *testing.T) {
	path, err := row.ParseText(row.T(row.JSONPath), "$ ? (@.a == $missing)")
	if err != nil {
		t.Fatal(err)
	}
	for mapping, released := range map[catalog.Semantics]bool{catalog.LocaleSemantics: true, catalog.ReferenceSemantics: true, catalog.WatermarkSemantics: false} {
		ctx := ForDefinition(&catalog.Relation{Kind: catalog.Table, Version: 1, Mapping: mapping})
		call := func(name string, a, b row.OID, args ...row.Value) (row.Value, error) {
			return Lookup(name, a, b).Bind([]row.Type{row.T(a), row.T(b)}, row.T(row.Text))(ctx, args)
		}
		if v, err := call("right", row.Text, row.Int4, row.NewText("abc"), row.NewInt(math.MinInt32)); err != nil || (v.Str() == "abc") != released {
			t.Errorf("version %d: right() returns %q, %v", mapping, v.Str(), err)
		}
		if v, err := call("@?", row.JSONB, row.JSONPath, row.NewText(`{"a": null}`), path); (err == nil && v.Bool()) != released {
			t.Errorf("version %d: @? returns %v, %v", mapping, v, err)
		}
	}
}
