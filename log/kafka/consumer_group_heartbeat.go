package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/group"
)

// consumerGroupHeartbeat handles the one request with which a member of a consumer group joins, stays alive, confirms its partitions and
// leaves (KIP-848).
func (s *Server) consumerGroupHeartbeat(ctx context.Context, r *request, q *kmsg.ConsumerGroupHeartbeatRequest) answer {
	a := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if fault := checkConsumerHeartbeat(r.version, q); fault != "" {
		a.ErrorCode, a.ErrorMessage = kerr.InvalidRequest.Code, &fault
		return answer{response: a}
	}
	in := group.ConsumerHeartbeat{
		Group:            q.Group,
		Member:           q.MemberID,
		Epoch:            q.MemberEpoch,
		Instance:         stringOrEmpty(q.InstanceID),
		Rack:             stringOrEmpty(q.RackID),
		ClientID:         r.clientID,
		ClientHost:       r.conn.clientHost(),
		Viewer:           group.Viewer{Principal: string(r.principal), Host: r.conn.host()},
		Topics:           q.SubscribedTopicNames,
		Regex:            q.SubscribedTopicRegex,
		Assignor:         stringOrEmpty(q.ServerAssignor),
		RebalanceTimeout: max(0, milliseconds(q.RebalanceTimeoutMillis)),
	}
	if q.Topics != nil { // A null list means that the owned partitions are unchanged, and an empty one that there are none.
		in.Owned = []group.TopicPartition{}
	}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			in.Owned = append(in.Owned, group.TopicPartition{Topic: t.TopicID, Partition: p})
		}
	}
	if in.Member == "" {
		in.Member = newMemberID(r.clientID, in.Instance)
	}
	reply := s.submitHeartbeat(ctx, in)
	if reply.Code != 0 {
		a.ErrorCode, a.ErrorMessage = int16(reply.Code), nullable(reply.Message)
		return answer{response: a}
	}
	a.MemberID, a.MemberEpoch, a.HeartbeatIntervalMillis = &reply.Member, reply.Epoch, int32(reply.Interval.Milliseconds())
	if reply.Assignment {
		assignment := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
		for _, of := range byTopic(reply.Assigned) {
			t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
			t.TopicID, t.Partitions = of.topic, of.partitions
			assignment.Topics = append(assignment.Topics, t)
		}
		a.Assignment = &assignment
	}
	return answer{response: a}
}

// submitHeartbeat passes a heartbeat to the group state machine and returns the reply. It first updates the machine's list of topics.
func (s *Server) submitHeartbeat(ctx context.Context, in group.ConsumerHeartbeat) group.ConsumerReply {
	s.coordinator.refreshTopics(in.Topics)
	in.Session, in.Interval = s.memberTimes(in.Group, in.Share)
	got, ok := s.coordinator.stepAndWait(ctx, func(t group.Token) group.Input { in.Token = t; return in })
	if !ok {
		return group.ConsumerReply{Fault: group.Fault{Code: group.Code(kerr.CoordinatorNotAvailable.Code)}}
	}
	return got.(group.ConsumerReply)
}

// checkConsumerHeartbeat checks what can be checked without the group's state. It returns an error message, or "" if the request is valid.
// A MemberEpoch of 0 joins the group, -1 leaves it, and -2 says that a static member leaves for a while.
func checkConsumerHeartbeat(version int16, q *kmsg.ConsumerGroupHeartbeatRequest) string {
	empty := func(s *string) bool { return s != nil && *s == "" }
	switch {
	case q.Group == "":
		return "GroupId can't be empty."
	case q.MemberID == "" && (version >= 1 || q.MemberEpoch != 0):
		return "MemberId can't be empty." // from version 1 on the client generates its id (KIP-1082)
	case empty(q.InstanceID):
		return "InstanceId can't be empty."
	case empty(q.RackID):
		return "RackId can't be empty."
	case q.MemberEpoch < -2:
		return "MemberEpoch is invalid."
	case q.MemberEpoch == -2 && q.InstanceID == nil:
		return "InstanceId can't be null when the member leaves for a while."
	case q.MemberEpoch == 0 && q.RebalanceTimeoutMillis <= 0:
		return "RebalanceTimeoutMs must be provided in first request."
	case q.MemberEpoch == 0 && (q.Topics == nil || len(q.Topics) > 0):
		return "TopicPartitions must be empty when (re-)joining."
	case q.MemberEpoch == 0 && q.SubscribedTopicNames == nil && q.SubscribedTopicRegex == nil:
		return "SubscribedTopicNames or SubscribedTopicRegex must be set when (re-)joining."
	}
	return ""
}

// partitionsOfTopic are the partitions of one topic.
type partitionsOfTopic struct {
	topic      [16]byte
	partitions []int32
}

// byTopic gathers sorted partitions by their topics.
func byTopic(list []group.TopicPartition) (out []partitionsOfTopic) {
	for _, tp := range list {
		if n := len(out); n == 0 || out[n-1].topic != tp.Topic {
			out = append(out, partitionsOfTopic{topic: tp.Topic})
		}
		last := &out[len(out)-1]
		last.partitions = append(last.partitions, tp.Partition)
	}
	return out
}
