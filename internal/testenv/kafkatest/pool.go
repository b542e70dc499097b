package kafkatest

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
)

// Settings make a broker clean its topics at once, create unknown ones, and take any timestamp.
var Settings = []string{"auto.create.topics.enable=true", "log.retention.ms=-1", "log.cleaner.enable=true", "log.cleaner.backoff.ms=300",
	"log.cleaner.dedupe.buffer.size=8000000", "log.initial.task.delay.ms=300", "log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=1000",
	"log.message.timestamp.after.max.ms=9223372036854775807"}

// pool has the addresses of the brokers that no test uses.
var pool = struct {
	sync.Mutex
	free    []string
	started []*testenv.KafkaServer
}{free: strings.FieldsFunc(os.Getenv("MIRACLEDB_TEST_KAFKA"), func(r rune) bool { return r == ',' })}

// Borrow returns a broker without topics, which the test has to itself until it ends.
func Borrow(t testing.TB) *Cluster {
	t.Helper()
	address := take(t)
	t.Cleanup(func() {
		pool.Lock()
		defer pool.Unlock()
		pool.free = append(pool.free, address)
	})
	c := Connect(t, address)
	c.Empty()
	return c
}

func take(t testing.TB) (address string) {
	t.Helper()
	pool.Lock()
	defer pool.Unlock()
	if len(pool.free) > 0 {
		address, pool.free = pool.free[0], pool.free[1:]
		return address
	}
	s, err := testenv.StartKafka(testenv.Java(t), testenv.KafkaJars(t), Settings...)
	testenv.Need(t, "Apache Kafka", err)
	pool.started = append(pool.started, s)
	return s.Address
}

// StopAll ends the brokers that Borrow has started.
func StopAll() {
	pool.Lock()
	defer pool.Unlock()
	for _, s := range pool.started {
		s.Close()
	}
	pool.free, pool.started = nil, nil
}
