package publish_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A view counts its retention from when it has added a row, but the topic counts from the row's event time, which may be much earlier.
func TestTopicKeepsWhatItsViewKeeps(t *testing.T) {
	days := func(n time.Duration) string { return strconv.FormatInt((n * 24 * time.Hour).Milliseconds(), 10) }
	for _, test := range []struct{ stream, view, want string }{
		{"", "30 days", "-1"},
		{", retention = '60 days'", "30 days", days(90)},
		{", retention = '6 days'", "2 days", days(8)},
		{", retention = '1 day'", "1 day", ""},
	} {
		s := nodetest.Start(t)
		nodetest.Exec(t, s.Connect(t), "CREATE TABLE e (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '5 s'"+test.stream+")",
			"CREATE MATERIALIZED VIEW v WITH (retention = '"+test.view+"') AS TABLE e", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
		if topic, _ := s.Log.Topic("out"); topic.Config["retention.ms"] != test.want {
			t.Errorf("%+v: retention.ms is %q", test, topic.Config["retention.ms"])
		}
	}
}
