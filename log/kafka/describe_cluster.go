package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// brokerEndpoints is the EndpointType that asks for the brokers.
const brokerEndpoints = 1

// describeCluster lists the brokers (KIP-700). It refuses a request for the controllers' endpoints (KIP-919), because there are no separate
// controllers.
func (s *Server) describeCluster(_ context.Context, r *request, q *kmsg.DescribeClusterRequest) answer {
	a := kmsg.NewPtrDescribeClusterResponse()
	l := s.layout(r.conn)
	a.ClusterID, a.ControllerID = s.options.ClusterID, s.controller(&l)
	if r.version >= 1 && q.EndpointType != brokerEndpoints {
		a.ErrorCode, a.ErrorMessage = kerr.UnsupportedEndpointType.Code, message(kerr.UnsupportedEndpointType)
		return answer{response: a}
	}
	if q.IncludeClusterAuthorizedOperations {
		a.ClusterAuthorizedOperations = s.clusterOperations(r)
	}
	for _, e := range l.brokers {
		b := kmsg.NewDescribeClusterResponseBroker()
		b.NodeID, b.Host, b.Port = e.id, e.host, e.port
		a.Brokers = append(a.Brokers, b)
	}
	if q.IncludeFencedBrokers { // KIP-1073
		for _, e := range l.fenced {
			a.Brokers = append(a.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: e.id, Host: e.host, Port: e.port, IsFenced: true})
		}
	}
	return answer{response: a}
}
