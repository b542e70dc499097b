package cluster_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// faultyMachine gives a member's log a clock and a disk that setMachine controls.
var faultyMachine = nodetest.NewVariant("faulty machine", func(c *node.Config) {
	m := &machine{}
	m.FS = vfs.WithErrors(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if m.full.Load() && slices.Contains([]errorfs.OpKind{errorfs.OpCreate, errorfs.OpFilePreallocate}, op.Kind) {
			return syscall.ENOSPC
		}
		return nil
	}))
	go func() {
		for path := c.Data + ".machine"; ; time.Sleep(50 * time.Millisecond) {
			state, _ := os.ReadFile(path)
			offset, _ := time.ParseDuration(string(state))
			m.offset.Store(int64(offset))
			m.full.Store(string(state) == "full")
		}
	}()
	c.Log.FS, c.Log.SystemTime, c.Memory = m, m.now, 512*limit.MiB
	c.Log.JournalFileSize, c.Log.SegmentSize, c.Log.CleanInterval = limit.MiB, 64*limit.KiB, time.Second
})

// setMachine fills a member's disk with "full", sets its clock off by a duration, or ends both with "".
func setMachine(t *testing.T, m *nodetest.Member, state string) {
	fixture.MustSucceed(t, os.WriteFile(m.Data+".machine", []byte(state), 0o600))
}

type machine struct {
	vfs.FS
	full   atomic.Bool
	offset atomic.Int64
}

func (m *machine) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := m.FS.GetDiskUsage(path)
	if m.full.Load() {
		usage.AvailBytes = 0
	}
	return usage, err
}

// now moves the wall clock and leaves the monotonic one, as setting the system's clock does. Package time has no function for that.
func (m *machine) now() time.Time {
	offset := m.offset.Load()
	now := time.Now().Add(time.Duration(offset))
	(*struct{ wall, monotonic int64 })(unsafe.Pointer(&now)).monotonic -= offset
	return now
}

// flipBit flips a bit in the first half of one of a member's files that match a pattern, and reports whether there was such a file.
func flipBit(t *testing.T, r *rand.Rand, m *nodetest.Member, pattern string) bool {
	paths, _ := filepath.Glob(filepath.Join(m.Data, pattern))
	for _, i := range r.Perm(len(paths)) {
		data, _ := os.ReadFile(paths[i])
		if len(data) < 1024 {
			continue
		}
		f, err := os.OpenFile(paths[i], os.O_WRONLY, 0)
		if err != nil { // the member has removed it
			continue
		}
		at := r.IntN(len(data) / 2)
		_, err = f.WriteAt([]byte{data[at] ^ 1<<r.IntN(8)}, int64(at))
		fixture.MustSucceed(t, err)
		fixture.MustSucceed(t, f.Close())
		t.Logf("flipped a bit of byte %d in %s", at, paths[i])
		return true
	}
	return false
}

// checkCluster runs a check, which also makes all members write their stores to files.
func checkCluster(m *nodetest.Member) string {
	_, answer := fixture.Ask(m.HTTP, "POST", "/v1/cluster/check", "")
	return answer
}

// awaitSound waits until all members pass their checksums, have equal rows, and are fit.
func awaitSound(t *testing.T, cluster *nodetest.Cluster) {
	t.Helper()
	var check, status string
	defer func() {
		if t.Failed() {
			t.Log(check, status)
		}
	}()
	nodetest.Until(t, "sound and equal members", func() bool {
		for _, m := range cluster.Members {
			m.Await(t)
		}
		check = checkCluster(cluster.Members[0])
		_, status = fixture.Ask(cluster.Members[0].HTTP, "GET", "/v1/cluster", "")
		time.Sleep(300 * time.Millisecond)
		return strings.Contains(check, `"equal":true`) && strings.Count(status, `"severity"`) == strings.Count(status, "has two voters")
	})
}
