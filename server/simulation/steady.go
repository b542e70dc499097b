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
	stream   string
	producer *producer
	second   int
}

const steadyPartitions = 3

// obstacles hold the producer up for longer than the stream's timeout and watermark together. Each sends some rounds meanwhile.
var obstacles = map[string]func(*steady) error{"quota": (*steady).underQuota, "commits": (*steady).withSlowCommits, "outage": (*steady).throughOutage}

// sendSteadily lets the producer meet the obstacles that the operation names.
func (r *run) sendSteadily(o Operation) error {
	if err := r.heal(); err != nil {
		return err
	}
	s := &steady{run: r, stream: "steady" + r.source.next()}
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
			return r.judge("a steady producer", err)
		}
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

func (s *steady) connect() (err error) {
	s.producer, err = s.client.openProducer(s.leader())
	return err
}

func (s *steady) sendRounds(count int) error {
	for range count {
		s.second++
		value := fmt.Appendf(nil, `{"ts": %q}`, firstEvent.Add(time.Duration(s.second)*time.Second).Format(time.RFC3339))
		for partition := range steadyPartitions {
			if err := s.producer.conn.SetDeadline(time.Now().Add(patience)); err != nil {
				return err
			}
			if err := s.producer.send([]message{{topic: s.stream, partition: partition, value: value}}); err != nil {
				return err
			}
		}
	}
	return nil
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

// withSlowCommits slows a single node's journal. The leader of a cluster would lose its role.
func (s *steady) withSlowCommits() error {
	if len(s.servers) > 1 {
		return nil
	}
	s.leader().SetLatency(func(path string) time.Duration {
		if strings.Contains(path, "/journal/") {
			return 4 * time.Second
		}
		return 0
	})
	defer s.leader().SetLatency(nil)
	return s.sendRounds(2)
}

// throughOutage keeps a single node down for a minute. The client of a cluster is itself silent while the simulation heals it.
func (s *steady) throughOutage() error {
	if len(s.servers) > 1 {
		return nil
	}
	s.producer.close()
	s.leader().current.Crash(machine.Crash{PowerCut: true})
	time.Sleep(time.Minute)
	if err := s.revive(); err != nil {
		return err
	}
	return s.connect()
}
