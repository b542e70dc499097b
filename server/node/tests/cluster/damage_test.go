package cluster_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A new member gets none of the leader's damage, although nobody had read the damaged file. The leader repairs it from the sound member.
func TestDamageIsNotCopied(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 2})
	leader, c := cluster.Leader(t), cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE scans (parcel text) WITH (append_only)", "INSERT INTO scans VALUES ('parcel-1000')", "CHECKPOINT")
	// segment returns the path of a member's segment with the record; "": it has none.
	segment := func(m *nodetest.Member) string {
		paths, _ := filepath.Glob(filepath.Join(m.Data, "log/partitions/*/*.log"))
		for _, path := range paths {
			if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("parcel-1000")) {
				return path
			}
		}
		return ""
	}
	nodetest.Until(t, "the record in segments", func() bool { return segment(leader) != "" && segment(cluster.Others(leader)[0]) != "" })
	path := segment(leader)
	data, _ := os.ReadFile(path)
	if err := os.WriteFile(path, bytes.Replace(data, []byte("parcel-1000"), []byte("parcel-1001"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	joined := cluster.Add(t, false)
	if joined.Await(t); segment(joined) == "" {
		t.Error("the new member lacks the record")
	}
	nodetest.Until(t, "the repair of the leader's segment", func() bool {
		return segment(leader) != "" && strings.Contains(leader.Messages(), "repaired damage on disk")
	})
}

// A leader with a damaged table, and a member whose store does not open, take a copy from the others and keep their ids.
func TestDamagedStoreIsReplaced(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE t (n int PRIMARY KEY, v text)", "INSERT INTO t SELECT n, md5(n::text) FROM generate_series(1, 5000) n")
	awaitSound(t, cluster)
	leader := cluster.Leader(t)
	other := cluster.Others(leader)[0]
	if !flipBit(t, rand.New(rand.NewPCG(1, 1)), leader, "columnar/segments/*") {
		t.Fatal("the table has no file")
	}
	wantParts(t, checkCluster(other), `"equal":false`)
	awaitSound(t, cluster)

	other.Stop(t)
	files, _ := filepath.Glob(filepath.Join(other.Data, "tables/*.sst"))
	for _, path := range files {
		fixture.MustSucceed(t, os.Truncate(path, 100))
	}
	other.Start(t)
	awaitSound(t, cluster)
	for _, m := range []*nodetest.Member{leader, other} {
		wantParts(t, m.Messages(), "replaced the damaged data")
		nodetest.Expect(t, m.Connect(t), "SELECT count(*) FROM t WHERE v = md5(n::text)", "5000")
		if id := m.View().Self; id > 3 {
			t.Errorf("the %v has the new id %d", m, id)
		}
	}
}

// One member lacks a store's files, and the other voter cannot lead without it. Then it lacks the segments of a topic.
func TestMissingFilesAreFetchedAtTheStart(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 2})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE t AS SELECT 'parcel-' || generate_series(1, 1000) AS name")
	for _, lost := range []struct{ pattern, content string }{{"tables/*.sst", ""}, {"log/partitions/*/*.log", "parcel-999"}} {
		awaitSound(t, cluster)
		m := cluster.Others(cluster.Leader(t))[0]
		m.Stop(t)
		paths, _ := filepath.Glob(filepath.Join(m.Data, lost.pattern))
		for _, path := range paths {
			if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(lost.content)) {
				fixture.MustSucceed(t, os.Remove(path))
			}
		}
		if other := cluster.Others(m)[0]; lost.content == "" { // it starts first, and waits
			other.Stop(t)
			m.Start(t)
			nodetest.Until(t, "a failed attempt", func() bool { return strings.Contains(m.Messages(), "could not be replaced") })
			m = other
		}
		m.Start(t)
	}
	awaitSound(t, cluster)
	wantParts(t, cluster.Members[0].Messages()+cluster.Members[1].Messages(), "replaced the damaged data", "repaired damage on disk")
}

// The replay of a follower that has lost a store ends at its checkpoint. Replacing that would leave none to a crash in between.
func TestCheckpointIsNotReplacedAtItsPosition(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE t (n int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t",
		"INSERT INTO t SELECT generate_series(1, 300)")
	follower := cluster.Others(cluster.Leader(t))[0]
	nodetest.Eventually(t, follower.Connect(t), "TABLE v", "300")
	follower.Stop(t)
	manifests, _ := filepath.Glob(filepath.Join(follower.Data, "circuits/*/manifest.json"))
	kept := filepath.Join(t.TempDir(), "manifest")
	fixture.MustSucceed(t, os.Link(manifests[0], kept))
	fixture.MustSucceed(t, os.RemoveAll(filepath.Join(follower.Data, "columnar")))
	follower.Start(t)
	follower.Await(t)
	nodetest.Eventually(t, follower.Connect(t), "SELECT count, (SELECT sum(n) FROM t) FROM v", "300|45150")
	follower.Stop(t)
	before, err := os.Stat(kept)
	fixture.MustSucceed(t, err)
	// The folder is gone if the leader has appended something meanwhile.
	if after, err := os.Stat(manifests[0]); err == nil && !os.SameFile(before, after) {
		t.Error("the checkpoint was written again")
	}
}
