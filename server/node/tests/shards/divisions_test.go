package shards_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// Every start divides a view again. A stored view whose parts then differ stops, and its state may exist nowhere else. So a change of these
// plans must apply only to views that are defined afterwards.
func TestDivisionsStayTheSame(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), createClicks, "CREATE TABLE users (id int PRIMARY KEY, country text)")
	snap := s.Catalog.Current()
	datadriven.RunTest(t, "testdata/divisions.txt", func(t *testing.T, d *datadriven.TestData) string {
		query, err := schemachange.ViewQuery(&catalog.Relation{Query: d.Input}, snap)
		fixture.MustSucceed(t, err)
		var text strings.Builder
		for _, part := range dist.Divide(optimize.WithPartials(query), snap, nil).Parts {
			spread, _ := json.Marshal(part.Spread)
			types, _ := json.Marshal(part.Plan.OutputTypes())
			fmt.Fprintf(&text, "part %s %s\n%s\n", spread, types, strings.TrimSpace(plan.Format(optimize.Optimize(part.Plan), nil)))
		}
		return text.String()
	})
}
