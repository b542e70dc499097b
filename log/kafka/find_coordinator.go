package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These are the values of CoordinatorType that are served.
const (
	groupCoordinatorType = 0
	txnCoordinatorType   = 1
)

// findCoordinator names the leader as the coordinator of every group and transactional id. From version 4 on, a request may have many keys
// (KIP-699).
func (s *Server) findCoordinator(_ context.Context, r *request, q *kmsg.FindCoordinatorRequest) answer {
	a := kmsg.NewPtrFindCoordinatorResponse()
	err := error(nil)
	switch q.CoordinatorType {
	case groupCoordinatorType, txnCoordinatorType:
	default:
		err = &codedError{kerr.InvalidRequest, "only consumer groups and transactions have a coordinator"}
	}
	leader := s.layout(r.conn).leader
	place := func(key string) (node int32, host string, port int32, _ error) {
		switch {
		case err != nil:
			return -1, "", -1, err
		case q.CoordinatorType == groupCoordinatorType && !s.mayGroup(r, key):
			return -1, "", -1, kerr.GroupAuthorizationFailed
		case q.CoordinatorType == txnCoordinatorType && !s.mayTxn(r, key):
			return -1, "", -1, kerr.TransactionalIDAuthorizationFailed
		case leader.id == noNode:
			return -1, "", -1, kerr.CoordinatorNotAvailable
		}
		return leader.id, leader.host, leader.port, nil
	}
	if r.version < 4 {
		node, host, port, err := place(q.CoordinatorKey)
		a.ErrorCode, a.ErrorMessage = errorCode(err), message(err)
		a.NodeID, a.Host, a.Port = node, host, port
		return answer{response: a}
	}
	for _, key := range q.CoordinatorKeys {
		node, host, port, err := place(key)
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key, c.NodeID, c.Host, c.Port = key, node, host, port
		c.ErrorCode, c.ErrorMessage = errorCode(err), message(err)
		a.Coordinators = append(a.Coordinators, c)
	}
	return answer{response: a}
}
