package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/group"
)

// consumerMember is the MemberType of a member that uses the consumer protocol. No group mixes that with the classic protocol.
const consumerMember = 1

// consumerGroupDescribe describes groups of the consumer protocol and their members (KIP-848). It reports a classic group as not found,
// which makes clients fall back to DescribeGroups.
func (s *Server) consumerGroupDescribe(_ context.Context, r *request, q *kmsg.ConsumerGroupDescribeRequest) answer {
	a := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, name := range unique(q.Groups, itself) {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group = name
		d, err := s.describeMembers(r, name, group.Consumer)
		g.ErrorCode, g.ErrorMessage = errorCode(err), message(err)
		if err != nil {
			a.Groups = append(a.Groups, g)
			continue
		}
		if q.IncludeAuthorizedOperations {
			g.AuthorizedOperations = s.authorizedOperations(r, access.Group, name)
		}
		g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = string(d.State), d.Epoch, d.Epoch, d.Assignor
		for _, m := range d.Members {
			one := kmsg.NewConsumerGroupDescribeResponseGroupMember()
			one.MemberID, one.InstanceID, one.RackID, one.MemberEpoch = m.Member, nullable(m.Instance), nullable(m.Rack), m.Epoch
			one.ClientID, one.ClientHost, one.SubscribedTopics, one.SubscribedTopicRegex = m.ClientID, m.ClientHost, m.Topics, nullable(m.Regex)
			one.Assignment, one.TargetAssignment, one.MemberType = s.assignment(m.Assigned), s.assignment(m.Target), consumerMember
			g.Members = append(g.Members, one)
		}
		a.Groups = append(a.Groups, g)
	}
	return answer{response: a}
}

// mayDescribeTopics reports whether the sender may describe all topics in the members' current and target assignments.
func (s *Server) mayDescribeTopics(r *request, members []group.ConsumerMember) bool {
	for _, m := range members {
		for _, tp := range slices.Concat(m.Assigned, m.Target) {
			if topic, ok := s.log.TopicByID(log.TopicID(tp.Topic)); ok && !s.may(r, access.Describe, access.Topic, topic.Name) {
				return false
			}
		}
	}
	return true
}

// assignment groups partitions by topic and adds the topics' names. It omits topics that have been dropped.
func (s *Server) assignment(list []group.TopicPartition) kmsg.Assignment {
	a := kmsg.NewAssignment()
	for _, of := range byTopic(list) {
		if topic, ok := s.log.TopicByID(log.TopicID(of.topic)); ok {
			t := kmsg.NewAssignmentTopicPartition()
			t.TopicID, t.Topic, t.Partitions = of.topic, topic.Name, of.partitions
			a.TopicPartitions = append(a.TopicPartitions, t)
		}
	}
	return a
}
