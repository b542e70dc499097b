package nodetest

import (
	_ "embed"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
)

// OverKafka reports whether servers have Apache Kafka as their log: see the package comment.
func OverKafka() bool { return os.Getenv("MIRACLEDB_TEST_LOG") == "kafka" }

//go:embed kafka.txt
var exceptions string

// brokers has the address of the broker that holds the log of each data directory.
var brokers sync.Map

// brokerFor returns the broker that is the log of a data directory; "": the log is embedded, as that of a restored directory always is.
func brokerFor(t testing.TB, dir string) string {
	t.Helper()
	if !OverKafka() {
		return ""
	}
	if reason := exception(t.Name()); reason != "" {
		t.Skip("not over Apache Kafka: " + reason)
	}
	if address, ok := brokers.Load(dir); ok {
		return address.(string)
	}
	if _, err := os.Stat(filepath.Join(dir, backup.LogFolder)); err == nil {
		return ""
	}
	address := kafkatest.Borrow(t).Brokers[0]
	brokers.Store(dir, address)
	t.Cleanup(func() { brokers.Delete(dir) })
	return address
}

// KeepBroker makes a copy of a data directory use the broker that is the log of the original, if it has one.
func KeepBroker(t testing.TB, original, copied string) {
	if address, ok := brokers.Load(original); ok {
		brokers.Store(copied, address)
		t.Cleanup(func() { brokers.Delete(copied) })
	}
}

// CatchUp waits until the server has applied what Kafka has acknowledged. The embedded log needs no wait for the order of appends.
func (s *Server) CatchUp(t testing.TB) {
	t.Helper()
	if err := s.Sequencer().CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// exception returns why a test or subtest does not run over Apache Kafka; "": it does.
func exception(test string) string {
	for line := range strings.Lines(exceptions) {
		names, reason, ok := strings.Cut(line, " => ")
		if ok && line[0] != '#' && slices.ContainsFunc(strings.Fields(names), func(name string) bool { return strings.HasPrefix(test+"/", name+"/") }) {
			return strings.TrimSpace(reason)
		}
	}
	return ""
}
