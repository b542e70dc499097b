package kafka

import (
	"context"
	"crypto/tls"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// quorumTopic is the name by which clients ask for the quorum (KIP-595).
const quorumTopic = "__cluster_metadata"

// describeQuorum lists the voters and the members that only follow. Its offsets count appends. A member that is up is shown at the end of
// the answering node's log, and any other with an unknown offset: `miracledb cluster status` has the exact lags.
func (s *Server) describeQuorum(_ context.Context, r *request, q *kmsg.DescribeQuorumRequest) answer {
	a := kmsg.NewPtrDescribeQuorumResponse()
	switch {
	case !s.mayCluster(r):
		a.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	case !asksForQuorumPartition(q):
		a.ErrorCode = kerr.UnknownTopicOrPartition.Code
	}
	if a.ErrorCode != 0 {
		a.ErrorMessage = message(kerr.ErrorForCode(a.ErrorCode))
		return answer{response: a}
	}
	l, now := s.layout(r.conn), s.options.Clock.Now()
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = l.leader.id, l.epoch, int64(s.log.End().Sequence)
	up := func(id int32) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		return kmsg.DescribeQuorumResponseTopicPartitionReplicaState{ReplicaID: id, LogEndOffset: p.HighWatermark,
			LastFetchTimestamp: now.UnixMilli(), LastCaughtUpTimestamp: now.UnixMilli()}
	}
	if s.options.Cluster == nil {
		p.CurrentVoters = append(p.CurrentVoters, up(s.options.NodeID))
	} else {
		offline := s.options.Cluster.Offline()
		for _, m := range s.options.Cluster.Members() {
			state := up(int32(m.ID))
			if _, silent := offline[m.ID]; silent {
				state.LogEndOffset, state.LastFetchTimestamp, state.LastCaughtUpTimestamp = -1, -1, -1
			}
			if m.Voter {
				p.CurrentVoters = append(p.CurrentVoters, state)
			} else {
				p.Observers = append(p.Observers, state)
			}
		}
	}
	a.Topics = []kmsg.DescribeQuorumResponseTopic{{Topic: quorumTopic, Partitions: []kmsg.DescribeQuorumResponseTopicPartition{p}}}
	listener := "PLAINTEXT"
	if _, encrypted := r.conn.net.(*tls.Conn); encrypted {
		listener = "SSL"
	}
	for _, e := range l.brokers {
		a.Nodes = append(a.Nodes, kmsg.DescribeQuorumResponseNode{NodeID: e.id,
			Listeners: []kmsg.DescribeQuorumResponseNodeListener{{Name: listener, Host: e.host, Port: uint16(e.port)}}})
	}
	return answer{response: a}
}

// asksForQuorumPartition reports whether a request names partition 0 of quorumTopic, and nothing else.
func asksForQuorumPartition(q *kmsg.DescribeQuorumRequest) bool {
	if len(q.Topics) != 1 {
		return false
	}
	t := q.Topics[0]
	return t.Topic == quorumTopic && len(t.Partitions) == 1 && t.Partitions[0].Partition == 0
}

// listPartitionReassignments returns an empty list, because every voter always has every partition (KIP-455).
func (s *Server) listPartitionReassignments(_ context.Context, r *request, _ *kmsg.ListPartitionReassignmentsRequest) answer {
	a := kmsg.NewPtrListPartitionReassignmentsResponse()
	if !s.mayCluster(r) {
		a.ErrorCode, a.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, message(kerr.ClusterAuthorizationFailed)
	}
	return answer{response: a}
}
