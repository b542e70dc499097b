package external_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Produced rows for which the backlog has no room reach their tables, and count for foreign keys, unique indexes and later writes.
func TestRowsBeyondTheBacklog(t *testing.T) {
	t.Parallel()
	s := newOverKafka(t)
	s.config.Spill = node.Spill{Transaction: 1}
	s.start("CREATE TABLE p (id int PRIMARY KEY, v int UNIQUE)", "CREATE TABLE c (id int PRIMARY KEY, v int REFERENCES p)")
	s.Stop(t)
	for i := range 60 {
		for _, topic := range []string{"p", "c"} {
			s.kafka.Send(&kgo.Record{Topic: topic, Value: fmt.Appendf(nil, `{"id":%d,"v":%[1]d}`, i)})
		}
	}
	s.start()
	nodetest.Refused(t, s.sql, "INSERT INTO p VALUES (100, 59)", "23505")
	s.exec("UPDATE c SET v = 1")
	s.expect("SELECT count(*), sum(v) FROM c", "60|60")
}
