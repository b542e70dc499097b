package shards_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestShardOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	writer := cluster.Add(t, "1/2")
	cluster.Writer(t)
	full := cluster.AddOn(t, "2/2", disk.Data())
	cluster.Await(t)
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE dropped (id int PRIMARY KEY)", "CREATE TABLE kept (id int PRIMARY KEY)")

	t.Run("it has an alarm, and a DROP on the writer releases its ballast", func(t *testing.T) {
		fixture.AwaitBallast(t, full.Data)
		defer disk.Fill(t, 0)()
		nodetest.Exec(t, c, "INSERT INTO dropped VALUES (1)")
		nodetest.Until(t, "an alarm", func() bool {
			_, health := fixture.Ask(full.HTTP, "GET", "/v1/health", "")
			return strings.Contains(health, "the disk is full")
		})
		nodetest.Exec(t, c, "DROP TABLE dropped")
		nodetest.Until(t, "the ballast to be released", func() bool { return !fixture.HasBallast(full.Data) })
		time.Sleep(2500 * time.Millisecond) // The node looks at its disk every second.
		if fixture.HasBallast(full.Data) {
			t.Error("the ballast has taken the last space again")
		}
	})

	t.Run("it takes over with the signing key of the database", func(t *testing.T) {
		// A node that has started together with the first writer does not have the key yet.
		key := filepath.Join("features", "zk", "key.pem")
		fixture.MustSucceed(t, os.Remove(filepath.Join(full.Data, key)))
		fixture.AwaitBallast(t, full.Data)
		defer disk.Fill(t, 0)()
		writer.Stop(t)
		nodetest.Until(t, "the node to write or end", func() bool { return !full.Running() || full.View().Leads })
		full.Await(t)
		nodetest.Exec(t, cluster.Connect(t), "INSERT INTO kept VALUES (1)")
		want, err := os.ReadFile(filepath.Join(writer.Data, key))
		fixture.MustSucceed(t, err)
		if got, err := os.ReadFile(filepath.Join(full.Data, key)); !bytes.Equal(got, want) {
			t.Errorf("the new writer has another key: %v", err)
		}
	})
}
