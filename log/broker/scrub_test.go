package broker

import (
	"bytes"
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// Each member has lost another record of one segment. They repair each other.
func TestMembersRepairEachOther(t *testing.T) {
	var repaired atomic.Int32
	c := newTestCluster(t, func(o *Options) { o.Repaired = func(string, int32, error) { repaired.Add(1) } })
	topic := logtest.CreateTopic(t, c.leader(), "scans", 1, nil)
	p := log.Partition{Topic: topic.ID}
	for i := range 3 {
		commit(t, c.leader(), oneBatch(topic, logtest.Batch(t, 1, fmt.Sprint("parcel-", i))))
	}
	for i, m := range c.members {
		c.until("the records in segments", func() bool { s := m.durable.store(p); return s != nil && s.End() == 3 })
		c.must(m.Verify(t.Context()))
		path := m.durable.store(p).Files()[0].Path
		data, err := os.ReadFile(path)
		c.must(err)
		c.must(os.WriteFile(path, bytes.Replace(data, fmt.Append(nil, "parcel-", i), []byte("damaged!"), 1), 0o600))
	}
	for _, m := range c.members {
		if err := m.Verify(t.Context()); !errs.Is(err, errs.Corrupt) && repaired.Load() == 0 {
			t.Fatalf("verifying a damaged segment: %v", err)
		}
	}
	c.until("three repairs", func() bool { return repaired.Load() >= 3 })
	for _, m := range c.members {
		if err := m.Verify(t.Context()); err != nil || len(m.Damages()) > 0 {
			t.Errorf("after the repair: %v, %v", err, m.Damages())
		}
	}
}
