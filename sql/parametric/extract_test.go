package parametric

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

func TestSortTextsOfArraysHaveTheOrderOfTheValues(t *testing.T) {
	typ := row.T(row.Int4).Array()
	ascending := []string{"{}", "{{0,9}}", "{1}", "{1,2}", "{{1,2}}", "{{1},{2}}", "{1,2,0}", "{1,3}"}
	for desc, want := range map[bool]int{false: -1, true: 1} {
		previous := ""
		for i, text := range ascending {
			v, err := row.ParseText(typ, text)
			if err != nil {
				t.Fatal(err)
			}
			sort := SortText([]plan.SortKey{{Expr: &expr.Column{Typ: typ}, Desc: desc}}, row.Row{v})
			if i > 0 && strings.Compare(previous, sort) != want {
				t.Errorf("%s and %s are in the wrong order, with desc = %v", ascending[i-1], text, desc)
			}
			previous = sort
		}
	}
}
