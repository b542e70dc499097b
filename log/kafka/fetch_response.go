package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/log"
)

// encode writes the body of a Fetch response, versions 4 to 17. It is written by hand so that it can refer to the log's record bytes, which
// kmsg would copy. A test checks that the result equals kmsg's encoding.
func (f *fetchCall) encode(version int16) answer {
	e := fetchEncoder{encoder: encoder{flexible: version >= 12}, version: version, server: f.server, conn: f.frame.conn}
	e.int32(0) // throttle
	if version >= 7 {
		e.int16(f.code)
		e.int32(f.sessionID)
	}
	topics, included := f.countIncluded()
	e.length(topics)
	next := 0
	for i := range f.request.Topics {
		t := &f.request.Topics[i]
		if included[i] == 0 {
			next += len(t.Partitions)
			continue
		}
		if version >= 13 {
			e.b = append(e.b, t.TopicID[:]...)
		} else {
			e.text(t.Topic)
		}
		e.length(included[i])
		for j := range t.Partitions {
			if !f.partitions[next].unchanged {
				e.partition(t.Partitions[j].Partition, &f.partitions[next])
			}
			next++
		}
		e.tags()
	}
	if e.leader && e.layout().leader.id != noNode {
		e.endpoint(e.layout().leader)
	} else {
		e.tags()
	}
	return e.done()
}

// countIncluded returns the number of topics in the answer, and for each topic of the request the number of its partitions in the answer. The answer
// of a session omits unchanged partitions.
func (f *fetchCall) countIncluded() (topics int, partitions []int) {
	partitions = make([]int, len(f.request.Topics))
	next := 0
	for i := range f.request.Topics {
		for range f.request.Topics[i].Partitions {
			if !f.partitions[next].unchanged {
				partitions[i]++
			}
			next++
		}
		if partitions[i] > 0 {
			topics++
		}
	}
	return topics, partitions
}

// fetchEncoder builds the body of a Fetch or ShareFetch response as a list of parts, in which protocol bytes alternate with records.
type fetchEncoder struct {
	conn    *conn
	seen    *layout // the cached result of layout
	encoder         // what is being written
	out     answer  // what is complete
	server  *Server
	version int16
	leader  bool // the answer includes the leader's endpoint
}

// records writes the length of a partition's records, and adds the records to the answer as a part of their own, without a copy.
func (e *fetchEncoder) records(p part) {
	e.length(p.size())
	if p.size() > 0 {
		e.out.body = append(e.out.body, part{protocolBytes: e.b}, p)
		e.b = nil
	}
}

func (e *fetchEncoder) done() answer {
	e.out.body = append(e.out.body, part{protocolBytes: e.b})
	return e.out
}

func (e *fetchEncoder) partition(index int32, p *partitionResult) {
	e.int32(index)
	e.int16(p.code)
	start, end, stable := p.bounds.Start, p.bounds.End, p.bounds.Stable
	if p.code != 0 {
		start, end, stable = -1, -1, -1
	}
	e.int64(end) // high watermark
	e.int64(stable)
	if e.version >= 5 {
		e.int64(start)
	}
	e.aborted(p.aborted)
	if e.version >= 11 {
		e.int32(-1) // preferred read replica: none; 0 would send the client to node 0
	}
	e.records(p.part)
	switch {
	case p.diverging != nil:
		e.b = append(e.b, 1, 0, 4+8+1) // one tagged field, DivergingEpoch: its tag 0 and its length
		e.int32(p.diverging.epoch)
		e.int64(p.diverging.end)
		e.tags()
	case e.version >= 16 && (p.code == kerr.NotLeaderForPartition.Code || p.code == kerr.FencedLeaderEpoch.Code):
		// The leader's endpoint follows at the end of the answer, except after NOT_LEADER_OR_FOLLOWER from a single node.
		e.leader = e.leader || p.code == kerr.FencedLeaderEpoch.Code || e.server.options.Cluster != nil
		e.b = append(e.b, 1, 1, 4+4+1) // one tagged field, CurrentLeader: its tag 1 and its length
		e.int32(e.layout().leader.id)
		e.int32(e.layout().epoch)
		e.tags()
	default:
		e.tags()
	}
}

// layout returns the cluster's layout. It is cached, so that all partitions of an answer name the same leader.
func (e *fetchEncoder) layout() *layout {
	if e.seen == nil {
		l := e.server.layout(e.conn)
		e.seen = &l
	}
	return e.seen
}

// endpoint writes the answer's tagged field that tells where the leader is (KIP-951).
func (e *fetchEncoder) endpoint(leader endpoint) {
	field := encoder{flexible: true}
	field.length(1)
	field.int32(leader.id)
	field.text(leader.host)
	field.int32(leader.port)
	field.b = append(field.b, 0) // no rack
	field.tags()
	e.b = append(e.b, 1, 0) // one tagged field, NodeEndpoints, with tag 0
	e.b = append(binary.AppendUvarint(e.b, uint64(len(field.b))), field.b...)
}

// aborted writes the list of aborted transactions. A read_uncommitted client must get null, because clients skip the listed transactions
// whatever their isolation level.
func (e *fetchEncoder) aborted(list []log.AbortedTxn) {
	switch {
	case list != nil:
		e.length(len(list))
	case e.flexible:
		e.b = append(e.b, 0)
	default:
		e.int32(-1)
	}
	for _, a := range list {
		e.int64(a.Producer)
		e.int64(a.First)
		e.tags()
	}
}
