package backup_test

import (
	"context"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestRestoredCopyServesBeforeItsSlowView(t *testing.T) {
	s, repo := nodetest.Start(t), fixture.NewRepo(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW slow AS SELECT count(*) FROM t",
		"CREATE MATERIALIZED VIEW quick AS SELECT sum(id) FROM t", "INSERT INTO t SELECT generate_series(1, 10)")
	slow, _ := s.Catalog.Current().Lookup("public", "slow")
	early := time.Now()
	nodetest.Exec(t, c, "DELETE FROM t WHERE id > 4")
	fixture.BackUp(t, s, repo)
	for name, test := range map[string]struct {
		at         time.Time
		sum, count string
	}{
		"from the log":      {early, "155", "11"},
		"from the snapshot": {time.Time{}, "110", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			held, release := context.WithTimeout(t.Context(), time.Minute)
			defer release()
			holdSlow := func(_ context.Context, id delta.RelationID) {
				if id == slow.ID {
					<-held.Done()
				}
			}
			config := node.Config{Data: fixture.MustRestore(t, repo, test.at), RecoveryPatience: time.Millisecond, BeforeStep: holdSlow}
			c := nodetest.StartWith(t, config).Connect(t)
			nodetest.Exec(t, c, "INSERT INTO t VALUES (100)")
			nodetest.Expect(t, c, "TABLE quick", test.sum)
			if held.Err() != nil {
				t.Error("the copy has waited for its slow view")
			}
			release()
			nodetest.Expect(t, c, "TABLE slow", test.count)
		})
	}
}
