package ivm

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/sql/plan"
)

// A row without a partner has NULL in the other side's key. Two such rows are told apart only if one side's key is never NULL.
func TestKeyOfAFullJoin(t *testing.T) {
	const groups, padded = "(select v as id from l group by v)", "(select r.id from l left join r on l.v = r.v group by r.id)"
	for _, c := range []struct {
		left, right string
		hasKey      bool
	}{
		{"l", "r", true},
		{"l", groups, true},
		{groups, "(select distinct id from r)", true},
		{groups, "(select r.id from l join r on l.v = r.v group by r.id)", true},
		{groups, groups, false},
		{groups, padded, false},
		{groups, "(select distinct on (v) v as id, id as first from r order by v, r.id)", false},
	} {
		sql := fmt.Sprintf("select a.id, b.id from %s a full join %s b on a.id = b.id", c.left, c.right)
		query := planOver(t, sql, tableL, tableR)
		visitNodes(query, func(n plan.Node) {
			if scan, ok := n.(*plan.Scan); ok {
				scan.Relation.Key = []int{0}
			}
		})
		if key := KeyOf(query); (key != nil) != c.hasKey {
			t.Errorf("%s has the key %v", sql, key)
		}
	}
}
