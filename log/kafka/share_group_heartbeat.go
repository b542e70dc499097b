package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/group"
)

// shareGroupHeartbeat handles the request with which a member of a share group joins, stays alive and leaves (KIP-932).
func (s *Server) shareGroupHeartbeat(ctx context.Context, r *request, q *kmsg.ShareGroupHeartbeatRequest) answer {
	a := kmsg.NewPtrShareGroupHeartbeatResponse()
	if fault := checkShareHeartbeat(q); fault != "" {
		a.ErrorCode, a.ErrorMessage = kerr.InvalidRequest.Code, &fault
		return answer{response: a}
	}
	in := group.ConsumerHeartbeat{Share: true, Group: q.GroupID, Member: q.MemberID, Epoch: q.MemberEpoch, Rack: stringOrEmpty(q.RackID),
		ClientID: r.clientID, ClientHost: r.conn.clientHost(), Topics: q.SubscribedTopicNames}
	reply := s.submitHeartbeat(ctx, in)
	if reply.Code != 0 {
		a.ErrorCode, a.ErrorMessage = int16(reply.Code), nullable(reply.Message)
		return answer{response: a}
	}
	a.MemberID, a.MemberEpoch, a.HeartbeatIntervalMillis = &reply.Member, reply.Epoch, int32(reply.Interval.Milliseconds())
	if reply.Assignment {
		assignment := kmsg.NewShareGroupHeartbeatResponseAssignment()
		for _, of := range byTopic(reply.Assigned) {
			t := kmsg.NewShareGroupHeartbeatResponseAssignmentTopicPartition()
			t.TopicID, t.Partitions = of.topic, of.partitions
			assignment.TopicPartitions = append(assignment.TopicPartitions, t)
		}
		a.Assignment = &assignment
	}
	return answer{response: a}
}

// checkShareHeartbeat checks what can be checked without the group's state. It returns an error message, or "" if the request is valid.
// A MemberEpoch of 0 joins the group, and -1 leaves it.
func checkShareHeartbeat(q *kmsg.ShareGroupHeartbeatRequest) string {
	switch {
	case q.GroupID == "":
		return "GroupId can't be empty."
	case len(q.GroupID) > maxGroupName:
		return "GroupId is too long."
	case q.MemberID == "":
		return "MemberId can't be empty."
	case q.RackID != nil && *q.RackID == "":
		return "RackId can't be empty."
	case q.MemberEpoch < -1:
		return "MemberEpoch is invalid."
	case q.MemberEpoch == 0 && len(q.SubscribedTopicNames) == 0:
		return "SubscribedTopicNames must be set in first request."
	}
	return ""
}
