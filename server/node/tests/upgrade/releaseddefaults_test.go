package upgrade_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The script beside the directory says what release 5c19dcb8bcea stored in it. Its log keeps its meaning, and new records get today's defaults.
func TestDefaultsOfARelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.Unpack(t, "testdata/defaults-5c19dcb8bcea.tar.gz", dir)
	now := clock.NewManual(time.Date(2027, 1, 6, 0, 0, 0, 0, time.UTC)) // Later, the log would lose the events of its time topic.
	s, c := fixture.StartAt(t, dir, now)
	producer := fixture.NewKafkaClient(t, s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	const windows = "SELECT string_agg(n::text, ' ' ORDER BY window_start) FROM minutes"
	send := func(partition int32, clock string) {
		fixture.Send(t, producer, &kgo.Record{Topic: "e", Partition: partition, Value: []byte(`{"ts": "2026-01-01 ` + clock + `Z"}`)})
	}
	nodetest.Expect(t, c, windows, "1 1")
	send(0, "00:09:00")
	now.Advance(time.Minute)
	send(1, "00:02:40")
	nodetest.Expect(t, c, windows, "1 1")
	send(1, "00:09:00")
	nodetest.Expect(t, c, windows, "1 1 2")

	old, err := pgx.Connect(t.Context(), s.DSN()+"&user=old")
	fixture.MustSucceed(t, err)
	nodetest.Expect(t, old, "SELECT current_setting('miracledb.read'), string_agg(id::text, ' ' ORDER BY id) FROM t", "latest|77 16843009")
	nodetest.Expect(t, c, "SELECT rolconfig FROM pg_roles WHERE rolname = 'old'", "{miracledb.read=latest}")
	fixture.MustSucceed(t, old.Close(t.Context()))
	s.CheckReplay(t)
}
