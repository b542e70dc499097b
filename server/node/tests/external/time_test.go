package external_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/log"
)

func TestNoFinalViewIsComputedWithoutTheTimeEvents(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t)
	s.Stop(t)
	s.kafka.Cut(log.TimeTopic, 0, -1)
	s.start("CREATE TABLE t (at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW v WITH (emit = 'on_window_close') AS SELECT time_bucket('1 hour', at), count(*) FROM t GROUP BY 1",
		"INSERT INTO t VALUES (now())")
	s.Stop(t)
	behind := s.config.Data

	s.newDirectory() // The lost events are older than the stream.
	s.start("INSERT INTO t VALUES (now())")
	s.Stop(t)
	s.kafka.Cut(log.TimeTopic, 0, -1)
	s.newDirectory()
	if refusal := s.refusal(); !strings.Contains(refusal, log.TimeTopic) {
		t.Errorf("a new directory: %s", refusal)
	}

	s.config.Data = behind
	if refusal := s.refusal(); !strings.Contains(refusal, log.TimeTopic) {
		t.Errorf("a directory that is behind: %s", refusal)
	}
}
