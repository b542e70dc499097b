package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/group"
)

// describeGroups describes classic groups and their members. It reports a group that does not exist as Dead, and likewise a consumer or
// share group, which ConsumerGroupDescribe and ShareGroupDescribe describe.
func (s *Server) describeGroups(_ context.Context, r *request, q *kmsg.DescribeGroupsRequest) answer {
	a := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range unique(q.Groups, itself) {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group = name
		if g.ErrorCode = errorCode(s.checkGroupAccess(r, name)); g.ErrorCode != 0 {
			a.Groups = append(a.Groups, g)
			continue
		}
		if q.IncludeAuthorizedOperations {
			g.AuthorizedOperations = s.authorizedOperations(r, access.Group, name)
		}
		d := s.coordinator.describe(name)
		g.Group, g.State, g.ProtocolType, g.Protocol = d.Name, string(d.State), d.ProtocolType, d.Protocol
		if d.Type == group.Consumer || d.Type == group.Share {
			g.State, g.ProtocolType = string(group.Dead), ""
		}
		for _, m := range d.Members {
			member := kmsg.NewDescribeGroupsResponseGroupMember()
			member.MemberID, member.InstanceID, member.ClientID, member.ClientHost = m.Member, nullable(m.Instance), m.ClientID, m.ClientHost
			member.ProtocolMetadata, member.MemberAssignment = m.Metadata, m.Assignment
			g.Members = append(g.Members, member)
		}
		a.Groups = append(a.Groups, g)
	}
	return answer{response: a}
}
