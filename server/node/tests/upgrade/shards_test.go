package upgrade_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// connectToWriter waits until one of some members takes writes.
func connectToWriter(t *testing.T, members []*member) (conn *pgx.Conn) {
	nodetest.Until(t, "a writer", func() bool {
		for _, m := range members {
			if status, _ := fixture.Ask(m.http, "GET", "/readyz?leader", ""); status == http.StatusOK {
				conn, _ = pgx.Connect(t.Context(), "postgres://miracledb@"+m.pg+"/miracledb?sslmode=disable")
			}
		}
		return conn != nil
	})
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

// A merged view goes on while members of both releases take turns as the writer.
func TestRollingUpgradeOfShards(t *testing.T) {
	released, current := buildRelease(t, previousRelease), testenv.Build(t, moduleRoot, "./cmd/miracledb")
	kafka, name := kafkatest.Borrow(t), "db-"+strings.ToLower(rand.Text()[:8])
	// Releases do not answer each other's queries, so each needs a replica of every shard.
	members := []*member{newMember(t), newMember(t), newMember(t), newMember(t)}
	first, last := members[2:], members[:2]
	for i, m := range members {
		m.kafka = ""
		m.flags = []string{"--brokers", strings.Join(kafka.Brokers, ","), "--brokers-name", name, "--shard", fmt.Sprintf("%d/2", i%2+1)}
	}
	for _, m := range last {
		m.start(t, released)
	}
	conn := connectToWriter(t, last)
	const insert = "INSERT INTO hits SELECT generate_series(1, 600)"
	nodetest.Exec(t, conn, "CREATE TABLE hits (page int) WITH (append_only, partitions = 2, shard_key = '_partition')")
	nodetest.Eventually(t, conn, "SELECT count(*) FROM hits", "0")
	nodetest.Exec(t, conn, "CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS n FROM hits GROUP BY 1", insert)

	for _, m := range first {
		m.start(t, current)
	}
	subscriber := nodetest.Subscribe(t, first[0].http, "pages")
	awaitCount := func(n int) {
		t.Helper()
		nodetest.Until(t, fmt.Sprint("600 pages with ", n, " hits"), func() bool {
			rows, _ := subscriber.Rows()
			return strings.Count(rows, fmt.Sprintf(`"n":"%d"`, n)) == 600
		})
	}
	awaitCount(1)
	nodetest.Exec(t, conn, insert)
	awaitCount(2)

	for _, m := range last {
		m.stop(t)
		m.flags = append(m.flags, "--follow")
		m.start(t, released)
	}
	conn = connectToWriter(t, first)
	nodetest.Exec(t, conn, insert)
	awaitCount(3)

	for _, m := range last {
		m.stop(t)
		m.start(t, current)
	}
	nodetest.Exec(t, conn, insert)
	awaitCount(4)
}
