package views_test

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The publication's place is after the view's last step and before the stored tables, so the replay must compute the view there.
func TestAPublicationGoesOnAfterACrashWithoutACheckpoint(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	expectPublished := func(want int) {
		t.Helper()
		client := fixture.NewKafkaClient(t, p.s.Kafka, kgo.ConsumeTopics("minutes"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		seen := map[string]bool{}
		nodetest.Until(t, "the published windows", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				if seen[string(r.Value)] {
					t.Errorf("%s was published twice", r.Value)
				}
				seen[string(r.Value)] = true
			})
			return len(seen) == want
		})
	}
	p.count("closed", "s")
	p.exec("CREATE TABLE other (k int PRIMARY KEY)")
	p.stopFor(0)
	p.insert(1, 10, 70, 20, 130)
	p.exec("TABLE closed", "CREATE PUBLICATION minutes FOR TABLE closed WITH (topic = 'minutes', copy_data = true)")
	expectPublished(2)
	p.exec("INSERT INTO other VALUES (1)", "TABLE other")
	fixture.MustSucceed(t, p.s.Tables.Flush())
	p.dir = fixture.CopyWithout(t, p.dir, "circuits/*/*.circuit")
	p.stopFor(0)
	p.insert(1, 190)
	expectPublished(3)
	p.expect("closed", "1 1 1|1")
	p.expectInexact("")
}
