package external

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A broker without replicas loses its newest records in a power cut. That is noticed although producers have used the offsets again.
func TestBrokerLosesItsTail(t *testing.T) {
	dir := t.TempDir()
	server := testenv.KafkaCluster(t, 1, "log.dirs="+dir)[0]
	l := (&instance{t: t, brokers: server.Address}).start(t)
	logtest.CreateTopic(t, l, "f", 1, nil)
	put(t, stock(t, server.Address), "f", "k", "kept")
	must(t, l.CatchUp(t.Context()))
	flushed := map[string]int64{}
	for _, topic := range []string{"f", CommitsTopic} {
		segment := filepath.Join(dir, topic+"-0", "00000000000000000000.log")
		info, err := os.Stat(segment)
		must(t, err)
		flushed[segment] = info.Size()
	}
	put(t, stock(t, server.Address), "f", "k", "lost")
	must(t, l.CatchUp(t.Context()))

	func() {
		l.scanner.mu.Lock() // the log sees the broker only after the producer
		defer l.scanner.mu.Unlock()
		server.Kill()
		for segment, size := range flushed {
			must(t, os.Truncate(segment, size))
		}
		must(t, errors.Join(server.Launch(), server.Await()))
		k := stock(t, server.Address)
		for range 3 {
			put(t, k, "f", "k", "new")
		}
	}()
	for _, want := range []string{"topic f has lost its records from offset 1 on", "has lost acknowledged records of __commits"} {
		for until := time.Now().Add(2 * time.Minute); !strings.Contains(fmt.Sprint(l.Alarms()), want); time.Sleep(50 * time.Millisecond) {
			if time.Now().After(until) {
				t.Fatalf("%q is not in %v", want, l.Alarms())
			}
		}
	}
}

func TestBrokerLosesItsTailWhileTheLogIsStopped(t *testing.T) {
	dir := t.TempDir()
	server := testenv.KafkaCluster(t, 1, "log.dirs="+dir)[0]
	in := &instance{t: t, brokers: server.Address}
	l, k := in.start(t), stock(t, server.Address)
	flushed := map[string]int64{}
	topics := []string{"foreign", "own", "sharded_foreign", "whole_foreign", "whole_own", "whole_sharded_foreign"}
	for _, name := range topics {
		id := logtest.NewTopicID()
		created := logtest.Catalog(t, log.TopicRecord{ID: id.String(), Name: name, Partitions: 1, Sharded: strings.Contains(name, "sharded")})
		_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{created}})
		must(t, err)
		put(t, k, name, "k", "kept")
		if segment := filepath.Join(dir, name+"-0", "00000000000000000000.log"); !strings.HasPrefix(name, "whole") {
			info, err := os.Stat(segment)
			must(t, err)
			flushed[segment] = info.Size()
		}
		if strings.HasSuffix(name, "foreign") {
			put(t, k, name, "k", "newest")
		} else {
			write(t, l, log.Partition{Topic: id}, "newest")
		}
	}
	must(t, l.CatchUp(t.Context()))
	in.stop()

	server.Kill()
	for segment, size := range flushed {
		must(t, os.Truncate(segment, size))
	}
	must(t, errors.Join(server.Launch(), server.Await()))
	k = stock(t, server.Address)
	for _, name := range slices.Repeat(topics, 3) {
		put(t, k, name, "k", "new")
	}
	l = in.start(t)
	must(t, l.CatchUp(t.Context()))
	var alarmed []string
	for _, a := range l.Alarms() {
		alarmed = append(alarmed, a.Topic.Name)
	}
	if slices.Sort(alarmed); !slices.Equal(alarmed, topics[:3]) {
		t.Errorf("the alarms are %v", l.Alarms())
	}
}
