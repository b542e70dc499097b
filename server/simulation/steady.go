package simulation

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/server/simulation/machine"
)

// steady is a producer that sends events in order to all partitions of a stream with a short idle_timeout, and pauses only when the server
// makes it. None of its events may be late.
type steady struct {
	*run
	operation Operation
	stream    string
	producer  *producer
	second    int
	// faultEnded is closed at the end of the last fault. It is nil before the first.
	faultEnded chan struct{}
}

const (
	steadyPartitions = 3
	// retryPause is the default of a Kafka producer's retry.backoff.ms.
	retryPause = 100 * time.Millisecond
)

// obstacles hold the producer up for longer than the stream's timeout and watermark together. Each sends some rounds meanwhile.
var obstacles = map[string]func(*steady) error{
	"quota": (*steady).underQuota, "commits": (*steady).withSlowCommits, "full": (*steady).withFullDisks,
	"outage": (*steady).throughOutage, "failover": (*steady).throughFailover, "cut": (*steady).throughCut,
}

// sendSteadily lets the producer meet the obstacles that the operation names. "free" is the space that a full disk has left.
func (r *run) sendSteadily(o Operation) error {
	if err := r.heal(); err != nil {
		return err
	}
	s := &steady{run: r, operation: o, stream: "steady" + r.source.next()}
	err := s.exec(fmt.Sprintf("CREATE TABLE %s (ts timestamptz) WITH (append_only, partitions = %d, event_time = 'ts', watermark = '1 second', idle_timeout = '2 seconds'); "+
		"CREATE MATERIALIZED VIEW %[1]s_counts WITH (%[3]s) AS SELECT window_start, count(*) AS n FROM tumble(%[1]s, ts, '1 second') GROUP BY 1", s.stream, steadyPartitions, final))
	if err == nil {
		err = s.connect()
	}
	if err != nil {
		return err
	}
	defer func() { s.producer.close() }()
	for _, word := range append([]string{""}, o.Words...) {
		if meet, ok := obstacles[word]; ok {
			err = meet(s)
		}
		if err = errors.Join(err, s.sendRounds(2)); err != nil {
			return violation("requests succeed", "a steady producer: %v", err)
		}
	}
	if err := r.heal(); err != nil {
		return err
	}
	time.Sleep(10 * time.Second) // This is silence, which closes the last windows.
	rows, err := s.client.rows(s.leader(), "SELECT sum(n) AS n FROM "+s.stream+"_counts")
	if err != nil {
		return r.judge("reading a steady producer's windows", err)
	}
	if want := fmt.Sprint(s.second * steadyPartitions); rows[0]["n"] != want {
		return violation("a producer that is held up is not silent", "the windows have %s of %s events", rows[0]["n"], want)
	}
	return s.exec("DROP TABLE " + s.stream + " CASCADE")
}

// connect replaces the producer's connection by one to the leader. The producer keeps its id, so a repeated batch is stored once.
func (s *steady) connect() error {
	next, err := s.client.openProducer(s.leader())
	switch {
	case err != nil:
		return err
	case s.producer == nil:
		s.producer = next
		return next.register(nil)
	}
	s.producer.close()
	s.producer.conn = next.conn
	return nil
}

func (s *steady) sendRounds(count int) error {
	for range count {
		s.second++
		value := fmt.Appendf(nil, `{"ts": %q}`, firstEvent.Add(time.Duration(s.second)*time.Second).Format(time.RFC3339))
		for partition := range steadyPartitions {
			if err := s.send(message{topic: s.stream, partition: partition, value: value}); err != nil {
				return err
			}
		}
	}
	return nil
}

// send repeats a record until it is acknowledged, as a Kafka client does. It starts the servers again once their fault has ended.
func (s *steady) send(m message) error {
	to := partition{m.topic, m.partition}
	sequence := s.producer.sequences[to]
	for began := time.Now(); ; {
		s.producer.sequences[to] = sequence
		err := s.producer.conn.SetDeadline(time.Now().Add(patience))
		if err == nil {
			err = s.producer.send([]message{m})
		}
		if err == nil || s.faultEnded == nil || time.Since(began) > time.Minute+patience {
			return err
		}
		s.trace.printf("the steady producer repeats second %d of partition %d: %v", s.second, m.partition, err)
		time.Sleep(retryPause)
		if isClosed(s.faultEnded) {
			for _, member := range s.servers {
				member.staysDown = false
			}
			if err := s.revive(); err != nil {
				return err
			}
		}
		_ = s.connect() // The next attempt fails too.
	}
}

func (s *steady) underQuota() error {
	set := func(op kmsg.AlterClientQuotasRequestEntryOp) error {
		everyClient := []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}}
		request := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: everyClient, Ops: []kmsg.AlterClientQuotasRequestEntryOp{op}}}}
		response, err := call[*kmsg.AlterClientQuotasResponse](s.producer, request, 0)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Entries[0].ErrorCode)
	}
	if err := set(kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Value: 10}); err != nil {
		return err
	}
	if err := s.sendRounds(2); err != nil {
		return err
	}
	return set(kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Remove: true})
}

// during sends rounds while a fault lasts, and at least two. end is called after a time, also while the producer waits for an answer.
func (s *steady) during(lasts time.Duration, end func()) error {
	s.disturbed = true
	ended := make(chan struct{})
	time.AfterFunc(lasts, func() {
		end()
		close(ended)
	})
	s.faultEnded = ended
	for {
		if err := s.sendRounds(2); err != nil || isClosed(ended) {
			<-ended
			return err
		}
		time.Sleep(retryPause)
	}
}

// withSlowCommits slows the journals. The leader of a cluster may lose its role by that.
func (s *steady) withSlowCommits() error {
	setLatency := func(latency func(path string) time.Duration) {
		for _, member := range s.servers {
			member.SetLatency(latency)
		}
	}
	setLatency(func(path string) time.Duration {
		if strings.Contains(path, "/journal/") {
			return 4 * time.Second
		}
		return 0
	})
	return s.during(20*time.Second, func() { setLatency(nil) })
}

// withFullDisks leaves the servers too little space for records.
func (s *steady) withFullDisks() error {
	setFree := func(bytes int64) {
		for _, member := range s.servers {
			member.SetFree(bytes)
		}
	}
	s.wasFull = true
	setFree(int64(s.operation.number("free")))
	return s.during(15*time.Second, func() { setFree(machine.Capacity) })
}

// throughOutage keeps all servers down for a minute.
func (s *steady) throughOutage() error {
	for _, member := range s.servers {
		member.current.Crash(machine.Crash{PowerCut: true})
	}
	return s.during(time.Minute, func() {})
}

// throughFailover keeps the leader down for a while.
func (s *steady) throughFailover() error {
	s.leader().current.Crash(machine.Crash{PowerCut: true})
	return s.during(10*time.Second, func() {})
}

// throughCut separates the leader from the other members. It does not answer the producer until it has noticed that.
func (s *steady) throughCut() error {
	if err := s.cut(Operation{}); err != nil {
		return err
	}
	return s.during(10*time.Second, s.network.Heal)
}
