package sql_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A large load writes the same records, in the same partitions and order, whether they are encoded ahead or by its commit.
func TestRecordsEncodedAheadEqualThoseOfTheCommit(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 256 * limit.KiB}})
	c := s.Connect(t)
	between := []string{"", "UPDATE @ SET u = -u WHERE id % 500 = 0", "DELETE FROM @ WHERE id % 700 = 0", "ROLLBACK TO first", "ALTER TABLE @ ADD later int DEFAULT 7",
		"ALTER TABLE @ RENAME note TO remark", "ALTER TABLE @ ALTER u TYPE bigint", "TRUNCATE @", "INSERT INTO @ VALUES (-2, -2)", "SAVEPOINT s; DROP TABLE @; ROLLBACK TO s"}
	for seed, statement := range between {
		var got [2]string
		for side, route := range []string{"DEFAULT", "row"} {
			r, name := rand.New(rand.NewPCG(uint64(seed), 21)), fmt.Sprintf("t%d_%d", seed, side)
			run := func(text string) { nodetest.Exec(t, c, strings.ReplaceAll(text, "@", name)) }
			load := func(from int) {
				var lines []byte
				shuffled := r.IntN(2)
				for i, other := range r.Perm(1500 + r.IntN(500)) {
					lines = fmt.Appendf(lines, "%d,%[1]d,%0400[1]d\n", from+[]int{i, other}[shuffled])
				}
				if tag := copyLines(t, c, name+" (id, u, s)", string(lines)); !strings.HasPrefix(tag, "COPY") {
					t.Fatal(tag)
				}
			}
			run("SET miracledb.route = " + route)
			run("CREATE TABLE @ (id int PRIMARY KEY, u int " + []string{"", "UNIQUE"}[r.IntN(2)] + ", s text, note text DEFAULT 'n') WITH (partitions = 2)")
			run("BEGIN ISOLATION LEVEL " + []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"}[r.IntN(3)] + "; SAVEPOINT first")
			load(0)
			if run(statement); r.IntN(2) == 0 || strings.HasPrefix(statement, "ROLLBACK") {
				load(10_000)
			}
			run("COMMIT")
			got[side] = recordsOfTopic(t, s.Kafka, name)
		}
		if got[0] != got[1] || seed == 0 && len(got[0]) < 600_000 {
			t.Errorf("with %q: %d bytes of records differ from the commit's %d", statement, len(got[0]), len(got[1]))
		}
	}
}

// recordsOfTopic prints the records of a topic with two partitions.
func recordsOfTopic(t *testing.T, broker, topic string) string {
	k, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics(topic), kgo.KeepControlRecords())
	fixture.MustSucceed(t, err)
	defer k.Close()
	ends, err := kadm.NewClient(k).ListEndOffsets(t.Context(), topic)
	fixture.MustSucceed(t, err)
	var text [2][]byte
	for left := ends[topic][0].Offset + ends[topic][1].Offset; left > 0; {
		fetches := k.PollFetches(t.Context())
		fixture.MustSucceed(t, fetches.Err())
		for _, r := range fetches.Records() {
			if left--; !r.Attrs.IsControl() {
				text[r.Partition] = fmt.Appendf(text[r.Partition], "%s %s %v\n", r.Key, r.Value, r.Headers)
			}
		}
	}
	return string(text[0]) + "\n" + string(text[1])
}
