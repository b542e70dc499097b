package external

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// capabilities are what a log on a cluster can do.
const capabilities = logtest.Restart | logtest.Attachments | logtest.NextOffset | logtest.Topics

// instance is a log on a cluster of its own.
type instance struct {
	t       *testing.T
	brokers string
	name    string // the database's; "": the default one
	shard   log.Shard
	fenced  bool // its Run ends with ErrProducerFenced
	stop    func()

	replication int
	security    Security

	mu     sync.Mutex
	warned string
}

func (in *instance) options() Options {
	return Options{Shard: in.shard, Brokers: []string{in.brokers}, Name: in.name, Replication: in.replication, Security: in.security, Warn: func(text string) {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.warned += text + "\n"
	}}
}

func (in *instance) Start() log.Log { return in.start(in.t) }

func (in *instance) start(t *testing.T) *Log {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	l, err := Open(ctx, in.options())
	if err != nil {
		t.Fatal(err)
	}
	running, end := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(running) }()
	stopped := false
	in.stop = func() {
		if stopped {
			return
		}
		stopped = true
		end()
		if err := <-done; err != nil && !(in.fenced && errors.Is(err, log.ErrProducerFenced)) {
			t.Errorf("the log ended with: %v", err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(in.stop)
	return l
}

func (in *instance) Stop() { in.stop() }

func TestMain(m *testing.M) {
	code := m.Run()
	kafkatest.StopAll()
	os.Exit(code)
}

// broker returns an empty cluster.
func broker(t *testing.T) string { return kafkatest.Borrow(t).Brokers[0] }

// The contract holds over a real broker, for what is declared.
func TestLog(t *testing.T) {
	logtest.Run(t, logtest.Implementation{
		Open: func(t *testing.T) logtest.Instance {
			return &instance{t: t, brokers: broker(t)}
		},
		Can: capabilities,
	})
}
