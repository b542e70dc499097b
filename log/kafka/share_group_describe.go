package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/group"
)

// shareGroupDescribe describes share groups and their members (KIP-932).
func (s *Server) shareGroupDescribe(_ context.Context, r *request, q *kmsg.ShareGroupDescribeRequest) answer {
	a := kmsg.NewPtrShareGroupDescribeResponse()
	for _, name := range unique(q.GroupIDs, itself) {
		g := kmsg.NewShareGroupDescribeResponseGroup()
		g.GroupID = name
		d, err := s.describeMembers(r, name, group.Share)
		g.ErrorCode, g.ErrorMessage = errorCode(err), message(err)
		if err != nil {
			a.Groups = append(a.Groups, g)
			continue
		}
		if q.IncludeAuthorizedOperations {
			g.AuthorizedOperations = s.authorizedOperations(r, access.Group, name)
		}
		g.GroupState, g.GroupEpoch, g.AssignmentEpoch, g.Assignor = string(d.State), d.Epoch, d.Epoch, d.Assignor
		for _, m := range d.Members {
			one := kmsg.NewShareGroupDescribeResponseGroupMember()
			one.MemberID, one.RackID, one.MemberEpoch = m.Member, nullable(m.Rack), m.Epoch
			one.ClientID, one.ClientHost, one.SubscribedTopicNames = m.ClientID, m.ClientHost, m.Topics
			for _, t := range s.assignment(m.Assigned).TopicPartitions {
				one.Assignment.TopicPartitions = append(one.Assignment.TopicPartitions,
					kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions})
			}
			g.Members = append(g.Members, one)
		}
		a.Groups = append(a.Groups, g)
	}
	return answer{response: a}
}

// describeMembers describes a consumer group or a share group. The sender must be allowed to describe the group and all its assigned
// topics.
func (s *Server) describeMembers(r *request, name string, kind group.Type) (group.ConsumerGroup, error) {
	if err := s.checkGroupAccess(r, name); err != nil {
		return group.ConsumerGroup{}, err
	}
	d, ok := s.coordinator.describeConsumers(name)
	switch {
	case !ok || d.Type != kind:
		return d, &codedError{kerr.GroupIDNotFound, "there is no " + string(kind) + " group " + name}
	case !s.mayDescribeTopics(r, d.Members):
		return d, &codedError{kerr.TopicAuthorizationFailed, "the group uses topics that the client may not describe"}
	}
	return d, nil
}
